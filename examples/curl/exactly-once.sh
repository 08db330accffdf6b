#!/bin/sh
# Adds 1 to a counter, TIMES times in each of the two ways that make a retry safe. If it exits with
# 5, the last step may have counted. README.md explains COPYCAT, COPYCAT_TOKEN and COPYCAT_CA.
usage() { echo "usage: $0 KEY TIMES" >&2 && exit 2; }
[ $# -eq 2 ] || usage
case $1 in '' | *[!A-Za-z0-9/._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}"
key=$1 session='' tries=30 reply=$(mktemp) || exit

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
unique() { echo "Idempotency-Key: $(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"; }
leave() {
    trap '' INT TERM && kill "${!:-}" 2>/dev/null
    [ -z "$session" ] || tries=3 insist 3 DELETE "sessions/$session"
    rm -f "$reply"
}
trap leave EXIT && trap 'exit 130' INT && trap 'exit 143' TERM
add() {
    insist 3 POST "kv/$key?add=1" "$@" || die 5
    [ "$status" -lt 300 ] || die $((status == 410 ? 5 : 1))
}

# A retry with the same idempotency key gets the first response, for ten minutes.
step=0 && while [ $((step += 1)) -le "$2" ]; do add -H "$(unique)"; done

# So does a retry with the same number, for as long as its session lives.
insist 3 POST sessions -H "$(unique)" -d '{"timeout":"3m","name":"exactly-once.sh"}' || die 1
[ "$status" = 201 ] || die 1
session=$(number session) step=0
while [ $((step += 1)) -le "$2" ]; do
    add -H "Copycat-Session: $session" -H "Copycat-Sequence: $step"
    # This also says which responses have arrived, so that the cluster can drop them.
    insist 3 POST "sessions/$session/keep-alive" -d '{"sequence":'"$step"'}' || die 1
done
insist 3 GET "kv/$key" || die 1
echo "$key is $(sed -n '1{s/^{.*/0/;p;}' "$reply")"
