#!/bin/sh
# Runs a command on the first host that gets here in each period. The others exit with 0.
#   0 * * * * once-per-period.sh report 3600 /usr/local/bin/send-report
# README.md explains COPYCAT, COPYCAT_TOKEN, COPYCAT_CA and KEY_PREFIX.
usage() { echo "usage: $0 NAME SECONDS COMMAND [ARGUMENT...]" >&2 && exit 2; }
[ $# -ge 3 ] || usage
case $1 in '') usage ;; esac
case $KEY_PREFIX$1 in *[!A-Za-z0-9/._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}"
name=$1 period=$2 tries=30 reply=$(mktemp) || exit

# ask SECONDS METHOD PATH [CURL-OPTION...]: sets $status, or fails and turns to the next server.
ask() {
    server=${COPYCAT%% *} limit=$1 method=$2 path=$3 && shift 3
    secure=$COPYCAT_CA$COPYCAT_TOKEN # Without a scheme, a token leaves this machine only over TLS.
    case $server in localhost:* | 127.0.0.1:* | 0.0.0.0:* | '[::1]':*) secure=$COPYCAT_CA ;; esac
    echo "${COPYCAT_TOKEN:+oauth2-bearer = $COPYCAT_TOKEN}" |
        curl -sS -K - ${COPYCAT_CA:+--cacert "$COPYCAT_CA"} -m "$limit" -w '\n%{http_code}' \
            --proto-default "http${secure:+s}" -X "$method" "$@" "$server/v1/$path" >"$reply" &
    wait $! && status=$(tail -n 1 "$reply") && [ "$status" -lt 429 ] && return
    COPYCAT="${COPYCAT#* } $server" && return 1
}
die() { echo "${0##*/}: $(grep '{' "$reply" || echo no server answers)" >&2 && exit "$1"; }
insist() { n=0 && until ask "$@"; do [ $((n += 1)) != "$tries" ] && sleep 1 || return; done; }
unique() { echo "Idempotency-Key: $(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"; }
trap 'rm -f "$reply"' EXIT
case $period in '' | 0* | *[!0-9]*) usage ;; *) shift 2 ;; esac

now=$(date '+%s %z') || exit
zone=${now#* } now=${now% *} key=${KEY_PREFIX}cron/$name/
# Cron follows the local clock, on which a day may have 23 or 25 hours, so long periods do too.
# Short ones follow UTC, because an hourly job runs in both of the hours that have the same name.
if [ "$period" -gt 3600 ]; then
    hours=$((1${zone#?} / 100 % 100)) minutes=$((1${zone#?} % 100)) key=${key}local-
    now=$((now + ${zone%????}60 * (hours * 60 + minutes)))
fi
# Cron starts jobs at full minutes, so periods begin half a minute earlier.
key=$key$(((now + (period < 60 ? period / 2 : 30)) / period))
# Without an idempotency key, a retry would find its own key, and no host would run the command.
insist 3 PUT "kv/$key?ttl=$((period + 7200))s" -H 'If-None-Match: *' -H "$(unique)" \
    --data-raw "$(uname -n)" || die 69
case $status in 201) "$@" ;; 412) ;; *) die 69 ;; esac
