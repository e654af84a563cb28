#!/bin/sh
# On an upgrade the new package restarts it.
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
	systemctl stop 'kingbus@*.service'
	systemctl disable kingbus@.service # without --now: older versions cannot stop a template, and fail
	systemctl disable --now kingbus.service
	# `make uninstall` may remove a release without these units.
	systemctl disable --now kingbus-backup.timer || true
	systemctl stop kingbus-backup.service || true
fi
