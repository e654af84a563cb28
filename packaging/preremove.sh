#!/bin/sh
# On an upgrade the new package restarts it.
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
	systemctl stop 'kingbus@*.service'
	systemctl disable kingbus@.service # without --now: older versions cannot stop a template, and fail
	systemctl disable --now kingbus.service
fi
