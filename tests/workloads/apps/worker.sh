#!/usr/bin/env bash
# A queue worker with the curl recipe of docs/recipes.md, and with retries like those of
# examples/curl. A job begins with the number of seconds that it takes.
set -euo pipefail
export LC_ALL=C
fatal_job=3 # The worker is killed while it has this one.
read -ra servers <<<"$COPYCAT"
name=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n') at=0 writes=0 claims=0

note() {
	local IFS=$'\t'
	echo "$*" >>journal.log
}

# Sets $status and $body. Any status but the expected ones ends the worker, which fails the run.
ask() { # STATUSES METHOD PATH [CURL-OPTION...]
	local end=$((SECONDS + 60))
	while ((SECONDS < end)); do
		if body=$(curl -sS --connect-timeout 2 --max-time 5 -w '%{http_code}' -X "$2" "${@:4}" \
			"${servers[at]}/v1/$3"); then
			status=${body: -3} body=${body::-3}
			[[ $1 != *$status* ]] || return 0
			[[ $body == *'"retryable":true'* ]] || break
		fi
		at=$(((at + 1) % ${#servers[@]}))
		sleep 0.2
	done
	note Alarm "$WHO" "client error" "$2 $3: ${body//[$'\t\n']/ }"
	exit 1
}

write() { ask "$@" -H "Idempotency-Key: $name-$((++writes))"; }

# Sets $job, $lease and $value, or fails if there is no free job.
claim() {
	local waiting
	ask 200 GET 'kv?prefix=jobs/&values=none&limit=30&wait=3s'
	waiting=$(grep -o 'jobs/[0-9]\+' <<<"$body") || return
	ask 200 GET "kv?start=leases/${waiting%%$'\n'*}&end=leases0&values=none&limit=1000"
	for job in $waiting ''; do [[ $body == *"leases/$job\""* ]] || break; done
	[ -n "$job" ] || { sleep 2 && return 1; }
	write '201 412' PUT "kv/leases/$job?ttl=15s" -H 'If-None-Match: *'
	[[ $status == 201 && $body =~ \"version\":([0-9]+) ]] || return
	lease=${BASH_REMATCH[1]}
	ask '200 404' GET "kv/$job"
	value=$body
	[ "$status" = 200 ]
}

work() {
	local end=$((SECONDS + ${value%% *}))
	note Hold "$WHO" enter "$job" 0
	while ((SECONDS < end)) && [ ! -e stop ]; do
		write '200 404 412' POST "kv/leases/$job?touch&ttl=15s" -H "If-Match: \"$lease\""
		[ "$status" = 200 ] || break # Then `finish` fails, too.
		sleep 1
	done
	note Hold "$WHO" leave "$job" 0
}

finish() {
	local digest begin=$EPOCHREALTIME
	digest=$(printf %s "$value" | sha256sum)
	write 200 POST transactions -d '{
		"if":{"all":[{"key":"leases/'"$job"'","version":'"$lease"'},
			{"key":"'"$job"'","exists":true}]},
		"then":[{"delete":{"key":"'"$job"'"}},{"add":{"key":"runs/'"$job"'","by":1}},
			{"put":{"key":"done/'"$job"'","value":"'"${digest%% *}"'"}}]}'
	if [[ $body == *'"succeeded":true'* ]]; then
		note Call "$WHO" finish "$job" '' "$begin" "$EPOCHREALTIME" ok '' ''
	else
		note Alarm "$WHO" "lease expired" "$job"
	fi
}

while :; do
	claim || continue
	work
	if ((++claims == fatal_job)) && [ ! -e stop ]; then
		note Mark "$WHO" killed
		kill -KILL $$
	fi
	finish
done
