#!/bin/sh
# Runs a command under a lock, with COPYCAT_LOCK_TOKEN. If the lock may be lost, it kills the command
# and exits with 70. README.md explains COPYCAT, COPYCAT_TOKEN, COPYCAT_CA and TTL.
# shellcheck disable=SC2046,SC2317,SC2329 # Lists of process ids are split; traps call functions.
usage() { echo "usage: $0 LOCK COMMAND [ARGUMENT...]" >&2 && exit 2; }
[ $# -ge 2 ] || usage
case $1 in '' | *[!A-Za-z0-9._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}" "${TTL:=15}"
lock=$1 && shift && session='' job='' tries=30 tenth=$((TTL / 10)).$((TTL % 10)) reply=$(mktemp) || exit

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
number() { sed -n 's/.*"'"$1"'":\(-*[0-9][0-9]*\).*/\1/p' "$reply"; }
die() { echo "${0##*/}: $(grep '{' "$reply" || echo no server answers)" >&2 && exit "$1"; }
insist() { n=0 && until ask "$@"; do [ $((n += 1)) != "$tries" ] && sleep 1 || return; done; }
renew() { # Each round takes a tenth of the TTL, so this gives up with three tenths to spare.
    for _ in 1 2 3 4 5 6; do
        wait
        sleep "$tenth" >/dev/null 2>&1 &
        ask "$tenth" POST "sessions/$session/keep-alive" && return $((status != 200))
    done
}
tree() { for pid; do echo "$pid" && tree $(pgrep -P "$pid"); done; }
stop() { set -- $(tree "$job") && kill "$@"; sleep "$tenth"; kill -9 $(tree "$@"); } 2>/dev/null
leave() {
    trap '' INT TERM USR1 && [ -z "$job" ] || stop
    kill -9 $(tree $(pgrep -P $$)) 2>/dev/null
    [ -z "$session" ] || tries=3 insist 3 DELETE "sessions/$session"
    rm -f "$reply"
}
trap leave EXIT && trap 'exit 130' INT && trap 'exit 143' TERM
trap 'echo "${0##*/}: the lock $lock is lost" >&2; wait; job=""; exit 70' USR1

# Within another lock's job, the name passes that session on, so that the servers find a deadlock.
name=${0##*/}${COPYCAT_LOCK_TOKEN:+${COPYCAT_SESSION:+ (within $COPYCAT_SESSION)}}
until [ "$session" ] && renew; do
    insist 3 GET "locks/$lock" || die 69 # This finds a server that is worth waiting at.
    ask 35 PUT "locks/$lock?ttl=${TTL}s&wait=30s" -G --data-urlencode "session_name=$name" ||
        { sleep 1 && continue; }
    grep -q '"lock_held"' "$reply" && continue
    [ "$status" = 200 ] || die 69
    session=$(number session) token=$(number token)
done
COPYCAT_LOCK_TOKEN=$token COPYCAT_SESSION=$session "$@" & job=$!
(while renew; do kill -0 "$job" || exit; done; kill -USR1 $$; stop) 2>/dev/null &
wait "$job"; code=$? job='' && exit "$code"
