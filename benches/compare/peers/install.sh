#!/usr/bin/env bash
# Installs what the comparison needs: etcd 3.5 and ZooKeeper. Says what is missing where it cannot.
set -uo pipefail
"$(dirname "$0")/../../../.ci/install" etcd-3.5
missing=()
[ -e /usr/share/java/zookeeper.jar ] || missing+=(zookeeper)
command -v java >/dev/null || missing+=(default-jre-headless)
[ ${#missing[@]} -eq 0 ] && exit 0
if ! apt-get install -y --no-install-recommends "${missing[@]}" >/dev/null 2>&1; then
	echo "cannot install ${missing[*]}: what needs it is skipped" >&2
	exit 0
fi
