#!/usr/bin/env bash
# Delays a pod's SIGTERM until it has left the Service, and while another voter is down.
#   pre-stop.sh SECONDS REPLICAS DOMAIN [FLAG OF `copycat status`]...
set -u
limit=$1 replicas=$2 domain=$3
shift 3
ordinal=${POD_NAME##*-}
id=$((ordinal + 1))

# The kubelet shows a hook's output only if it fails, so this also writes to the server's log.
say() { echo "preStop: $1" | tee -a /proc/1/fd/2; }

shows() { echo "$status" | grep -Eq "$1"; }

may_stop() {
	# The cluster does not rely on a server that is no working voter.
	shows "^ +$id +active .* available " || return 0
	shows "^server $id has lost its log|^the disk of server $id is full" && return 0
	shows '^1 of 1 voters' && return 0
	# A voter that has just died still counts, but the line then ends in "if server N still runs".
	shows '^([0-9]+) of \1 voters available, (can lose [1-9]|.* writes are refused)$'
}

# Proxies need time to learn that the pod has left the Service's endpoints.
sleep 5
failures=0
while ((SECONDS < limit)); do
	# Pods take turns of two seconds, so that two waiting pods do not stop together.
	sleep $((2 * replicas - (EPOCHSECONDS - 2 * ordinal) % (2 * replicas)))
	# Uninstalling removes this name from DNS, which ends the wait.
	status=$(timeout 10 copycat status --endpoint "$POD_NAME.$domain:8700" "$@" 2>&1)
	if shows ' voters available, '; then
		may_stop && exit 0
		failures=0
		say "waiting for the other voters: ${status##*$'\n'}"
	elif ((++failures == 3)); then
		say "stopping without the leader's status: ${status##*$'\n'}"
		exit 1
	fi
done
say "stopping, because the limit of $limit s has passed"
exit 1
