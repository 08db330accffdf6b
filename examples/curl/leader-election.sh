#!/bin/sh
# One candidate leads, and its name is at the key elections/ELECTION. Start your work at `NAME leads,
# token N`, and stop it at `NAME leads no more`. Send the token with all that it writes.
# README.md explains COPYCAT, COPYCAT_TOKEN, COPYCAT_CA and TTL.
usage() { echo "usage: $0 ELECTION NAME" >&2 && exit 2; }
[ $# -eq 2 ] || usage
case $1 in '' | *[!A-Za-z0-9._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}" "${TTL:=15}"
lock=$1 name=$2 session='' leads='' tries=30 tenth=$((TTL / 10)).$((TTL % 10)) reply=$(mktemp) || exit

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
resign() {
    [ -z "$leads" ] || echo "$name leads no more"
    leads='' tries=3 && [ "$session" ] && insist 3 DELETE "sessions/$session"
    session='' tries=unlimited
}
leave() { trap '' INT TERM && kill "${!:-}" 2>/dev/null; resign; rm -f "$reply"; }
trap leave EXIT && trap 'exit 130' INT && trap 'exit 143' TERM

while :; do
    insist 3 GET "locks/$lock" || die 1 # This finds a server that is worth waiting at.
    tries=unlimited
    ask 35 PUT "locks/$lock?ttl=${TTL}s&wait=30s" --data-raw "$name" || { sleep 1 && continue; }
    grep -q '"lock_held"' "$reply" && continue
    [ "$status" = 200 ] || die 1
    session=$(number session) token=$(number token)
    insist 3 PUT "kv/elections/$lock?session=$session&ephemeral" --data-raw "$name"
    [ "$status" -lt 300 ] || [ "$status" = 410 ] || die 1
    while renew; do
        [ "$leads" ] || echo "$name leads, token $token"
        leads=yes
    done
    resign
done
