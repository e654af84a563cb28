#!/usr/bin/env bash
# Makes two versions of the Debian package, and tests install, upgrade, remove and purge in a Debian
# made by debootstrap. Needs root and network.
#
#	packaging/check.sh [FOLDER]    where the Debian is made; it is kept for the next time
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
root=${1:-/var/tmp/kingbus-deb-check}

say() { printf '== %s\n' "$*"; }
fail() { printf 'deb-check: %s\n' "$*" >&2; exit 1; }

. packaging/debian.sh
debian "$root"
in_root() { chroot "$root" env DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }

# Remove what an earlier run has left.
in_root dpkg --purge kingbus >/dev/null 2>&1 || true
rm -rf "$root/var/lib/kingbus"

rm -f bin/kingbus_*.deb
# Up to 0.3.0, packages had versions like this one.
make --no-print-directory deb DEB_VERSION=0.0.0~202612261002.7d8d7cd1 >/dev/null
mv bin/kingbus_*.deb "$root/old.deb"
make --no-print-directory deb >/dev/null
cp bin/kingbus_*.deb "$root/new.deb"
version=$(bin/kingbus --version | cut -d ' ' -f 2)

# The packages of earlier releases had the settings as a conffile.
earlier=$(mktemp -d)
dpkg-deb --raw-extract "$root/old.deb" "$earlier"
sed -i 's/^Version: .*/Version: 0.0.0~202612240000.8913496/' "$earlier/DEBIAN/control"
mkdir -p "$earlier/etc/kingbus"
{ echo '# an earlier release'; cat packaging/kingbus.yaml; } >"$earlier/etc/kingbus/kingbus.yaml"
echo /etc/kingbus/kingbus.yaml >"$earlier/DEBIAN/conffiles"
dpkg-deb --root-owner-group --build "$earlier" "$root/earlier.deb" >/dev/null
rm -rf "$earlier"

say "upgrade of an earlier release with edited settings, without a terminal"
in_root dpkg --install /earlier.deb
echo '# changed by hand' >>"$root/etc/kingbus/kingbus.yaml"
in_root dpkg --refuse-confold --refuse-confdef --install /old.deb </dev/null
[ "$(tail -1 "$root/etc/kingbus/kingbus.yaml")" = '# changed by hand' ] || fail "the settings were overwritten"
in_root dpkg --purge kingbus
[ ! -e "$root/etc/kingbus/kingbus.yaml" ] || fail "the settings are there after a purge"
rm -rf "$root/var/lib/kingbus"

say install
in_root dpkg --install /old.deb
in_root kingbus version
[ -s "$root/usr/share/zsh/vendor-completions/_kingbus" ] || fail "the zsh of Debian does not find the completion"
[ "$(in_root stat -c %U:%G:%a /var/lib/kingbus)" = kingbus:kingbus:750 ] || fail "/var/lib/kingbus is $(in_root stat -c %U:%G:%a /var/lib/kingbus)"
in_root kingbus config check /etc/kingbus/kingbus.yaml
[ "$(in_root stat -c %U:%G:%a /etc/kingbus/kingbus.yaml)" = root:kingbus:640 ] || fail "the settings are $(in_root stat -c %U:%G:%a /etc/kingbus/kingbus.yaml)"

say "the drop-in for MySQL"
units=$(mktemp -d) shipped=$root/usr/share/kingbus/mysql
for name in mysql mysqld; do # Debian, Red Hat
	printf '[Service]\nType=notify\nUser=mysql\nExecStart=/bin/true\n' >"$units/$name.service"
	mkdir "$units/$name.service.d"
	sed "s#/usr/local/sbin#$shipped#" "$shipped/kingbus-stop.conf" >"$units/$name.service.d/kingbus-stop.conf"
	complaints=$(systemd-analyze verify "$units/$name.service" 2>&1) || fail "systemd-analyze verify: $complaints"
	[ -z "$complaints" ] || fail "systemd-analyze verify: $complaints"
done
rm -r "$units"

say "the unit, and its ExecStart"
unit=$(mktemp -d)/kingbus.service # verified outside of the chroot, so with another path
sed "s#^ExecStart=/usr/bin/#ExecStart=$PWD/bin/#" packaging/kingbus.service >"$unit"
complaints=$(systemd-analyze verify "$unit" 2>&1) || fail "systemd-analyze verify: $complaints"
[ -z "$complaints" ] || fail "systemd-analyze verify: $complaints"
start=$(sed -n 's/^ExecStart=//p' "$root/usr/lib/systemd/system/kingbus.service")
chroot --userspec=kingbus:kingbus "$root" $start >"$root/serve.log" 2>&1 &
pid=$!
for i in $(seq 100); do
	grep -q 'msg=ready' "$root/serve.log" && break
	[ "$i" != 100 ] || fail "kingbus is not ready after 10 s: $(cat "$root/serve.log")"
	sleep 0.1
done
chroot --userspec=kingbus:kingbus "$root" kingbus status
kill "$pid"
wait "$pid" || fail "it stopped with exit code $?"

say upgrade
echo '# changed by hand' >>"$root/etc/kingbus/kingbus.yaml"
in_root dpkg --refuse-downgrade --install /new.deb
grep -q 'changed by hand' "$root/etc/kingbus/kingbus.yaml" || fail "the settings were overwritten"
[ "$(in_root dpkg-query -W -f '${Version}' kingbus)" = "$version" ] || fail "the new version is not installed"

say remove
in_root dpkg --remove kingbus
[ ! -e "$root/usr/bin/kingbus" ] || fail "the program is still there"
[ -e "$root/etc/kingbus/kingbus.yaml" ] || fail "the settings are gone before a purge"
in_root dpkg --purge kingbus
[ ! -e "$root/etc/kingbus/kingbus.yaml" ] || fail "the settings are there after a purge"
[ -e "$root/var/lib/kingbus/node" ] || fail "a purge has removed the binlog"
say "all checks passed"
