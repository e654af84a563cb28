#!/bin/sh
set -e
# The installed version is asked whether this one would serve in the place of each running node. A machine without
# kingbus, or with stopped nodes, has no answer.
nodes=
if [ "${1:-}" != abort-upgrade ]; then
	nodes=$("${KINGBUS_PREFIX:-/usr}/bin/kingbus" instances --json 2>/dev/null | tr -d ' \t\n')
fi
has() { printf '%s\n' "$nodes" | grep -Eq "$1"; }

if has '"format":([1-9]|1[01])[^0-9]'; then
	cat >&2 <<-END
		kingbus was not installed, because a node on this machine runs in a cluster with a data format before 12.
		If all nodes have 0.10.0, end the hold of the last upgrade, and install this package again:

		    kingbus upgrade finish

		If they are older, upgrade them to 0.10.0 first. Or stop all nodes, and upgrade them at once.
	END
	exit 1
fi

# 0.10.0 keeps the open defaults of an older cluster, and this version does not. An archive without a key needs no
# permission there once it has files.
link='"kind":"link","permitted":true' port='"kind":"port","permitted":true' archive='"kind":"archive","permitted":'
if has "$link|$archive|$port"; then
	exec >&2
	echo 'kingbus was not installed, because a cluster on this machine relies on an open default that this version lacks.'
	! has "$link" || cat <<-END

		unverified_link: kingbus does not verify the MySQL servers, so this version could refuse the source.
		Give each server a certificate that outlasts its restart, and run:
		    kingbus config set source-tls=pinned
		Or, to go on without verification:
		    kingbus config set source-tls=preferred
	END
	! has "$archive" || cat <<-END

		plain_archive: the archive has no key, so this version would archive nothing.
		Create a key, name it in archive-identity-file of each node, and restart one node at a time:
		    (umask 077; set -C; kingbus archive key > archive.key)
		Or, to let everybody with access to the archive read all rows:
		    kingbus config set archive-unencrypted=true
	END
	! has "$port" || cat <<-END

		open_port: primary-listen admits all networks, and this version would admit nobody.
		Name the networks of your applications, like 10.0.1.0/24:
		    kingbus config set primary-networks=NETWORKS
		Or, to admit everybody:
		    kingbus config set primary-networks=0.0.0.0/0,::/0
	END
	printf '\nThen install this package again. For a named instance, add --instance NAME to each command.\n'
	exit 1
fi

# The account that the service runs as; its home is where the data is.
# The group may exist already, to have the same id on all machines.
getent group kingbus >/dev/null || groupadd --system kingbus
if ! getent passwd kingbus >/dev/null; then
	useradd --system --gid kingbus --home-dir /var/lib/kingbus --no-create-home --shell /usr/sbin/nologin kingbus
fi
