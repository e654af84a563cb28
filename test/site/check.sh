#!/usr/bin/env bash
# Runs the life of a small site with bin/kingbus and the Ansible collection: `make machines-check`. It prints
# the commands, pauses and notifications of each step, and judges no duration.
#
#	test/site/check.sh [distribution|address|SERVER|month-SERVER|night-SERVER|interrupted|replica|upgrade-SERVER]…
#
# SERVER is mariadb or mysql. The first five are the default, with both servers.
# An upgrade starts from 0.10.0.
# With KEEP=1, a failed site stays up for site.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
[ $# -gt 0 ] || set -- distribution address mariadb mysql month-mariadb month-mysql night-mariadb night-mysql
command -v ansible-playbook >/dev/null || { echo 'site: install ansible-core' >&2; exit 1; }

name=check-$$ work=$(mktemp -d) version=$(bin/kingbus --version | cut -d ' ' -f 2)
site() { test/site/site.sh "$1" $name "${@:2}"; }
trap '[[ $? != 0 && ${KEEP:-} ]] && echo "the site $name stays up" || site down; rm -r "$work"' EXIT
packaging/package.sh deb "$version" "$(go env GOARCH)" "$work/kingbus.deb" >/dev/null

# build_old makes the package and the collection of 0.10.0 in $old, with their own binary, units and scripts.
old=$work/old
build_old() {
	[ ! -e "$old" ] || return 0
	mkdir -p "$old/kept"
	git archive bb26936e | tar --extract --directory "$old"
	MAKEFLAGS='' make --directory "$old" deb VERSION=0.10.0 >/dev/null
	mv "$old"/bin/kingbus_*.deb "$old/kept/old.deb"
	"$old/packaging/collection.sh" 0.10.0 "$old/kept/collection"
}

for part; do
	echo "==== $part"
	if [ "$part" = distribution ]; then
		site up mariadb "$work/kingbus.deb" db1 r1
		site in source test/site/distribution.sh
	elif [ "$part" = address ]; then
		site up mariadb "$work/kingbus.deb"
		site in source test/site/address.sh
	elif [[ $part == @(interrupted|replica) ]]; then
		site up mariadb "$work/kingbus.deb"
		site in source test/site/life.sh "$part"
	elif [[ $part == @(month|night)-* ]]; then
		site up "${part#*-}" "$work/kingbus.deb"
		site in source test/site/life.sh "${part%-*}"
	elif [[ $part == upgrade-* ]]; then
		build_old
		site up "${part#upgrade-}" "$work/kingbus.deb"
		site in cp -r "$old"/kept/* /mnt/packages
		site in source test/site/life.sh way-back
	else
		site up "$part" "$work/kingbus.deb"
		site in source test/site/life.sh all
	fi
	site down
done
echo "all checks passed"
