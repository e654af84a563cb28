#!/bin/sh
# Installs kingbus, or removes it: `make install`, `make uninstall`, the packages and the archives.
#
#	packaging/install.sh install|uninstall
#
# PREFIX is the folder for all files, such as /usr/local. DESTDIR is put before each path, to prepare
# a package. Without DESTDIR, root also gets what the service needs: its account, its settings and its
# data directory. uninstall keeps these.
#
# For a package of another platform, KINGBUS_NATIVE is a binary for this machine. It writes the man
# pages and the completions.
set -eu
umask 022
cd "$(dirname "$0")/.."
: "${PREFIX:?set it, for example to /usr/local}"
to=${DESTDIR:-}$PREFIX
share=$to/share
zsh=$share/zsh/${ZSH_FUNCTIONS:-site-functions} # below /usr, Debian's zsh reads only vendor-completions
native=${KINGBUS_NATIVE:-bin/kingbus}
system() { [ -z "${DESTDIR:-}" ] && [ "$(id -u)" = 0 ]; }

# copy FOLDER FILE…
copy() {
	folder=$1
	shift
	install -d "$folder"
	install -m 644 "$@" "$folder"
}

case ${1:-} in
install)
	if ! "$native" version >/dev/null; then
		echo "install.sh: bin/kingbus does not run on this machine: take the archive for $(uname -m), or run make build without GOARCH" >&2
		exit 1
	fi
	install -d "$to/bin" "$share/man/man1" "$share/bash-completion/completions" "$zsh" \
		"$share/fish/vendor_completions.d" "$to/lib/systemd/system"
	install -m 755 bin/kingbus "$to/bin/kingbus.new"
	mv "$to/bin/kingbus.new" "$to/bin/kingbus" # at once, so that the old program can run meanwhile
	"$native" man "$share/man/man1"
	"$native" completion bash >"$share/bash-completion/completions/kingbus"
	"$native" completion zsh >"$zsh/_kingbus"
	"$native" completion fish >"$share/fish/vendor_completions.d/kingbus.fish"
	unit=$to/lib/systemd/system/kingbus
	sed "s#/usr/#$PREFIX/#" packaging/kingbus.service >"$unit.service"
	# For several nodes on one machine. Each has settings, variables and a data directory of its own.
	sed -e 's#^Description=kingbus#& %i#' -e 's#/etc/kingbus/kingbus.yaml#/etc/kingbus/%i.yaml#' \
		-e 's#/etc/kingbus/environment#/etc/kingbus/%i.environment#' -e 's#^StateDirectory=kingbus#&-%i#' \
		-e 's#^RuntimeDirectory=kingbus#&-%i#' "$unit.service" >"$unit@.service"
	for kind in service timer; do
		sed "s#/usr/#$PREFIX/#" packaging/kingbus-backup.$kind >"$unit-backup.$kind"
	done
	sed "s#/usr/#$PREFIX/#" packaging/kingbus-compare.service >"$unit-compare.service"
	sed "s#/usr/#$PREFIX/#" packaging/kingbus-handover@.service >"$unit-handover@.service"
	copy "$share/kingbus" packaging/backup.env
	# The settings for a first start. They are copied to /etc/kingbus by postinstall.sh. If the Debian
	# package had them there itself, dpkg would ask before it upgrades edited settings, and fail without
	# a terminal.
	copy "$share/kingbus" packaging/kingbus.yaml
	# For the machines of MySQL. The operator installs them there.
	copy "$share/kingbus/mysql" packaging/mysql/kingbus-handover.conf
	copy "$share/doc/kingbus" README.md CHANGELOG.md SECURITY.md ARCHITECTURE.md CONTRIBUTING.md LICENSE*
	copy "$share/doc/kingbus" monitoring/alerts.yml monitoring/alertmanager.yml monitoring/dashboard.json
	copy "$share/doc/kingbus/docs" docs/*.md docs/*.svg docs/*.png docs/*.json
	for part in format internals outage; do
		copy "$share/doc/kingbus/docs/$part" docs/$part/*.md
	done
	# The pages link to these.
	for file in test/cdc/README.md test/e2e/failover/testdata/read-only.md internal/admin/webhook/testdata/message.json; do
		copy "$share/doc/kingbus/${file%/*}" $file
	done
	if system; then
		sh packaging/preinstall.sh
		install -d -m 750 /etc/kingbus
		KINGBUS_PREFIX=$PREFIX sh packaging/postinstall.sh configure ''
	fi
	;;
uninstall)
	case $PREFIX in
	/usr | /usr/ | /usr/local | /usr/local/) # systemd reads no other folders
		if system && [ -e "$to/lib/systemd/system/kingbus.service" ]; then
			KINGBUS_PREFIX=$PREFIX sh packaging/preremove.sh remove
		fi
		;;
	esac
	rm -rf "$to/bin/kingbus" "$share/man/man1/kingbus.1" "$share"/man/man1/kingbus-*.1 \
		"$share/bash-completion/completions/kingbus" "$zsh/_kingbus" \
		"$share/fish/vendor_completions.d/kingbus.fish" "$to/lib/systemd/system/kingbus.service" \
		"$to/lib/systemd/system/kingbus@.service" "$to/lib/systemd/system/kingbus-backup.service" \
		"$to/lib/systemd/system/kingbus-backup.timer" "$to/lib/systemd/system/kingbus-handover@.service" \
		"$to/lib/systemd/system/kingbus-compare.service" "$share/kingbus" "$share/doc/kingbus"
	if system; then
		sh packaging/postremove.sh remove
		echo "removed; the settings in /etc/kingbus and the binlog in /var/lib/kingbus are still there"
	fi
	;;
*)
	echo "install.sh: the argument must be install or uninstall" >&2
	exit 2
	;;
esac
