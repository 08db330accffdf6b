#!/bin/sh
# Keeps ADDRESS at the key services/SERVICE/INSTANCE for as long as this script runs.
# README.md explains COPYCAT, COPYCAT_TOKEN, COPYCAT_CA, KEY_PREFIX and TTL.
usage() { echo "usage: $0 SERVICE INSTANCE ADDRESS" >&2 && exit 2; }
[ $# -eq 3 ] && [ "$1" ] && [ "$2" ] && [ "$3" ] || usage
case $KEY_PREFIX$1$2 in *[!A-Za-z0-9/._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}" "${TTL:=15}"
key=${KEY_PREFIX}services/$1/$2 session='' tries=30 fifth=$((TTL / 5)).$((TTL % 5 * 2)) reply=$(mktemp) || exit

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
leave() {
    trap '' INT TERM && kill "${!:-}" 2>/dev/null
    [ -z "$session" ] || tries=3 insist 3 DELETE "sessions/$session"
    rm -f "$reply"
}
trap leave EXIT && trap 'exit 130' INT && trap 'exit 143' TERM

while :; do
    insist 3 POST sessions -d '{"timeout":"'"$TTL"'s","name":"'"$key"'"}' || die 1
    [ "$status" = 201 ] || die 1
    session=$(number session) tries=unlimited
    insist 3 PUT "kv/$key?session=$session&ephemeral" --data-raw "$3"
    [ "$status" -ge 300 ] || echo "$key is registered"
    while [ "$status" -lt 300 ]; do
        sleep "$fifth" & wait $!
        insist "$fifth" POST "sessions/$session/keep-alive"
    done
    [ "$status" = 404 ] || [ "$status" = 410 ] || die 1
    echo "${0##*/}: $key was gone for a while; it is registered anew" >&2
done
