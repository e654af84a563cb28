#!/bin/sh
set -e
# From 0.10.0 on, a node serves only in a cluster with data format 11 or later. So the installed version is asked for
# the format of each running node. A machine without kingbus, or with stopped nodes, has no answer.
if [ "${1:-}" != abort-upgrade ] && "${KINGBUS_PREFIX:-/usr}/bin/kingbus" instances --json 2>/dev/null |
	grep -Eq '"format": *([1-9]|10)([^0-9]|$)'; then
	cat >&2 <<-END
		kingbus was not installed, because a node on this machine runs in a cluster with a data format before 11.
		If all nodes have 0.9.0, end the hold of the last upgrade, and install this package again:

		    kingbus upgrade finish

		If they are older, upgrade them to 0.9.0 first. Or stop all nodes, and upgrade them at once.
	END
	exit 1
fi

# The account that the service runs as; its home is where the data is.
# The group may exist already, to have the same id on all machines.
getent group kingbus >/dev/null || groupadd --system kingbus
if ! getent passwd kingbus >/dev/null; then
	useradd --system --gid kingbus --home-dir /var/lib/kingbus --no-create-home --shell /usr/sbin/nologin kingbus
fi
