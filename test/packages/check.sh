#!/usr/bin/env bash
# Installs, runs, upgrades and removes a package of bin/kingbus on machines with a real systemd:
# `make deb-check` and `make rpm-check`. docs/internals/release.md says what that shows, and what it cannot show.
#
#	test/packages/check.sh deb|rpm [DIR]    creates the Debian in DIR, and keeps it for the next time
#
# It needs root, and the network only the first time. The machines end with this script.
set -euo pipefail
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

say() { printf '== %s (%d s)\n' "$*" $SECONDS; }
fail() { printf 'package check: %s\n' "$*" >&2; exit 1; }

format=${1:-} debian=${2:-/var/tmp/kingbus-systemd} packages=${3:-}
patience=600 # seconds for one command or condition
[[ $format == @(deb|rpm) ]] || fail "the first argument is deb or rpm"
version=$(bin/kingbus --version | cut -d ' ' -f 2)
. packaging/debian.sh
. test/docs/servers.sh
. test/packages/machines.sh
. test/packages/services.sh
. "test/packages/$format.sh"

if [ -z "$packages" ]; then
	command -v systemd-nspawn >/dev/null || fail "install systemd-container"
	debian "$debian" systemd,dbus,rpm,iproute2,openssh-client,python3-minimal
	fetch_server mysql-8.4
	fetch_server mariadb-11.8
	cgroup=$(new_cgroup)
	packages=$(mktemp -d)
	trap 'rm -rf "$packages"; find "$cgroup" -type d -delete' EXIT
	packaging/package.sh "$format" 0.10.0 "$(go env GOARCH)" "$packages/old.$format" >/dev/null
	packaging/package.sh "$format" "$version" "$(go env GOARCH)" "$packages/new.$format" >/dev/null
	(
		echo 0 >"$cgroup/cgroup.procs"
		exec unshare --mount --net --cgroup --pid --fork --kill-child --mount-proc \
			test/packages/check.sh "$format" "$debian" "$packages"
	)
	exit
fi

installation() {
	local name
	for name in k1 k2 k3; do machine $name; done
	on k2 groupadd --system kingbus
	for name in k1 k2 k3; do install_package $name old; done
	prints inactive property k1 kingbus ActiveState
	prints 'kingbus:kingbus:750 root:kingbus:750 root:kingbus:640 ' \
		on k1 stat --printf '%U:%G:%a ' /var/lib/kingbus /etc/kingbus /etc/kingbus/kingbus.yaml
	on k1 test -s "/usr/share/zsh/$zsh_functions/_kingbus"
	prints '' on k1 systemd-analyze verify kingbus.service kingbus@shop.service kingbus-{backup.{service,timer},compare.service}
	on k1 systemctl start kingbus # with the settings of the package
	await on k1 kingbus health --ready
	on k1 systemctl stop kingbus
	prints success property k1 kingbus Result
	on k1 find /var/lib/kingbus -mindepth 1 -delete
}

upgrade() {
	local name before
	put k3 /etc/kingbus/shop.yaml <<<'{data-dir: /var/lib/kingbus-shop, mysql-listen: "127.0.0.1:3317", admin-listen: "127.0.0.1:8317"}'
	on k3 systemctl enable --quiet --now kingbus@shop
	for name in k1 k2 k3; do
		echo '# changed by hand' >>/mnt/$name/etc/kingbus/kingbus.yaml
		before=$(property $name kingbus InvocationID)
		lacks WARNING install_package $name new
		prints "$version" installed_version $name
		prints '' verify_package $name
		prints '*# changed by hand' cat /mnt/$name/etc/kingbus/kingbus.yaml
		prints enabled property $name kingbus UnitFileState
		lacks "$before" property $name kingbus InvocationID
		await on $name kingbus health --ready
	done
	prints /usr/bin/kingbus on k3 readlink "/proc/$(property k3 kingbus@shop MainPID)/exe"
	await on k3 kingbus health --ready --instance shop
}

removal() {
	await on k1 kingbus instances --can-stop kingbus
	lacks WARNING remove_package k1
	prints inactive property k1 kingbus ActiveState
	on k1 test ! -e /usr/bin/kingbus -a -e /etc/kingbus/kingbus.yaml -a -e /var/lib/kingbus/node
	# At once, as a loop over the machines does it.
	prints '*WARNING*without k2, the cluster has no majority: 1 of 3*' remove_package k2
	install_package k2 new # as the warning advises
	on k2 systemctl enable --quiet --now kingbus
	await sql db1 'INSERT INTO shop.t () VALUES ()'
	prints '*WARNING*1 of 3*0 of 1*' remove_package k3
	prints inactive property k3 kingbus@shop ActiveState
	lacks WARNING remove_package r1 # it has only the timer
	prints '' find /mnt/{k3,r1}/etc/systemd/system -type l -name 'kingbus*'
}

network
trap '[ $? = 0 ] || show_journals' EXIT
for step in installation cluster hook backup_timer backup_time_limit upgrade archive_mount mysql_stop \
	no_forbidden_call removal "${own_steps[@]}"; do
	say "${step//_/ }"
	$step
done
say "all checks passed"
