#!/bin/sh
set -e
settings=/etc/kingbus/kingbus.yaml
if [ -z "$2" ] && [ ! -e $settings ]; then # $2 is the version before an upgrade
	install -m 0640 "${KINGBUS_PREFIX:-/usr}/share/kingbus/kingbus.yaml" $settings
fi
chgrp kingbus /etc/kingbus
[ ! -e $settings ] || chgrp kingbus $settings
install -d -o kingbus -g kingbus -m 0750 /var/lib/kingbus
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart kingbus.service 'kingbus@*.service' # after an upgrade, those that were running
fi
