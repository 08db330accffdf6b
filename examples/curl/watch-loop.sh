#!/bin/sh
# Prints each change below a prefix once and in order, as `put|delete|expire VERSION KEY`. Keys are
# escaped as in JSON. After `lost 0 PREFIX`, changes were missed, so read everything again.
# README.md explains COPYCAT, COPYCAT_TOKEN and COPYCAT_CA.
usage() { echo "usage: $0 PREFIX" >&2 && exit 2; }
[ $# -eq 1 ] || usage
case $1 in *[!A-Za-z0-9/._:@%~=-]*) usage ;; esac
: "${COPYCAT:=$(echo "${COPYCAT_ENDPOINT:-http://127.0.0.1:8700}" | tr , ' ')}"
after='' tries=30 reply=$(mktemp) || exit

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
leave() { kill "${!:-}" 2>/dev/null; rm -f "$reply"; }
trap leave EXIT && trap 'exit 130' INT && trap 'exit 143' TERM

while :; do
    insist 3 GET "kv?prefix=$1&limit=1&values=none" || die 1
    [ "$status" = 200 ] || die 1
    if [ "$after" ]; then echo "lost 0 $1"; else echo "${0##*/}: watching" >&2; fi
    while [ "$status" = 200 ]; do
        after=$(number index) tries=unlimited
        # A key cannot contain these patterns, since its quotes are escaped.
        awk '{ gsub(/,"type":"/, "\n"); print }' "$reply" |
            sed -n 's/^\([a-z]*\)","key":"\(.*\)","version":\([0-9]*\).*/\1 \3 \2/p' || exit
        insist 4.5 GET "changes?prefix=$1&after=$after&values=none&wait=3s" 2>/dev/null
    done
    [ "$status" = 410 ] || die 1
done
