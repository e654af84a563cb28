#!/bin/sh
# dpkg passes "configure" and the version before an upgrade. rpm passes the number of installed
# versions, which is 2 during an upgrade.
set -e
case $1:${2:-} in
configure: | 1:) first=true ;;
*) first=false ;;
esac
settings=/etc/kingbus/kingbus.yaml
if $first && [ ! -e $settings ]; then
	install -m 0640 "${KINGBUS_PREFIX:-/usr}/share/kingbus/kingbus.yaml" $settings
fi
chgrp kingbus /etc/kingbus
[ ! -e $settings ] || chgrp kingbus $settings
install -d -o kingbus -g kingbus -m 0750 /var/lib/kingbus

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart kingbus.service 'kingbus@*.service' # after an upgrade, those that were running
fi
