#!/usr/bin/env bash
# Runs the life of a small site with bin/kingbus and the Ansible collection: `make machines-check`. It prints
# the commands, pauses and notifications of each step, and judges no duration.
#
#	test/site/check.sh [distribution|mariadb|mysql|upgrade-mariadb|upgrade-mysql]…
#
# The first three are the default. With KEEP=1, a failed site stays up for site.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
[ $# -gt 0 ] || set -- distribution mariadb mysql
command -v ansible-playbook >/dev/null || { echo 'site: install ansible-core' >&2; exit 1; }

name=check-$$ work=$(mktemp -d) version=$(bin/kingbus --version | cut -d ' ' -f 2)
site() { test/site/site.sh "$1" $name "${@:2}"; }
trap '[[ $? != 0 && ${KEEP:-} ]] && echo "the site $name stays up" || site down; rm -r "$work"' EXIT
packaging/package.sh deb "$version" "$(go env GOARCH)" "$work/kingbus.deb" >/dev/null

# build_old makes the package of 0.6.0, with its own binary, units and scripts.
build_old() {
	mkdir "$work/old"
	git archive 37f32b75 | tar --extract --directory "$work/old"
	MAKEFLAGS='' make --directory "$work/old" deb VERSION=0.6.0 >/dev/null
	mv "$work"/old/bin/kingbus_*.deb "$work/old.deb"
}

for part; do
	echo "==== $part"
	if [ "$part" = distribution ]; then
		site up mariadb "$work/kingbus.deb" db1 r1
		site in source test/site/distribution.sh
	elif [[ $part == upgrade-* ]]; then
		[ -e "$work/old.deb" ] || build_old
		site up "${part#upgrade-}" "$work/kingbus.deb"
		site in cp -r "$work/old.deb" "$work/old/docs" /mnt/packages
		site in source test/site/life.sh way-back
	else
		site up "$part" "$work/kingbus.deb"
		site in source test/site/life.sh all
	fi
	site down
done
echo "all checks passed"
