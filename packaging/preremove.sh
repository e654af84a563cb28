#!/bin/sh
# dpkg passes "remove" or "upgrade". rpm passes the number of versions that remain. After an upgrade,
# the new package restarts the nodes.
set -e
case $1 in
remove | 0) ;;
*) exit 0 ;;
esac
[ -d /run/systemd/system ] || exit 0

running=''
for settings in /etc/kingbus/*.yaml; do
	name=$(basename "$settings" .yaml)
	unit=kingbus@$name
	if systemctl is-active --quiet "${unit%@kingbus}.service" >/dev/null; then running=${running:+$running,}$name; fi
done
# This only warns, because the last node of a cluster must be removable, too.
if [ -n "$running" ] && ! why=$("${KINGBUS_PREFIX:-/usr}/bin/kingbus" instances --can-stop "$running" 2>&1); then
	cat >&2 <<-END
		WARNING: this removal stops a node that its cluster may need.
		$why
		The binlog stays. To go back, install kingbus again, and run
		"systemctl enable --now kingbus", or kingbus@NAME. To stop using kingbus, run
		"kingbus server leave" while the nodes are up.
	END
fi

systemctl stop 'kingbus@*.service'
systemctl disable kingbus@.service # without --now: older versions cannot stop a template, and fail
systemctl disable --now kingbus.service
# `make uninstall` may remove a release without these units.
systemctl disable --now kingbus-backup.timer || true
systemctl stop kingbus-backup.service || true
systemctl disable --now kingbus-compare.service || true
