# For check.sh: the steps that run the units. k1, k2 and k3 are nodes, db1 and r1 have MySQL, and m1 has
# MariaDB.

# machine NAME [SERVER] boots a new machine.
machine() {
	create "$1"
	[ $# = 1 ] || database "$@"
	boot "$1"
	distribution "$1"
	on "$1" groupadd --gid 2000 archive
	# kingbus often continues after EPERM, so a forbidden call would go unnoticed.
	drop_in "$1" kingbus.service '[Service]' SystemCallErrorNumber=kill
}

# database HOST SERVER installs a server, with a unit like those of the distributions.
database() {
	local server=$2 mysql
	mysql=$(cached_server "$server")/root
	mysql_on "$1"
	if [ "$1" = r1 ]; then
		cp -a /mnt/empty/. /mnt/r1/var/lib/mysql
		rm /mnt/r1/var/lib/mysql/auto.cnf
	else
		initialize "$1"
		[ "$1" != db1 ] || cp -a /mnt/db1/var/lib/mysql /mnt/empty
	fi
	[ -L "/mnt/$1$mysqld" ] || [ -e "/mnt/$1$mysqld" ] || mv "/mnt/$1/usr/sbin/mysqld" "/mnt/$1$mysqld"
	rm "/mnt/$1/usr/lib/systemd/system/${server%-*}.service"
	put "$1" "/usr/lib/systemd/system/$mysql_unit.service" <<-END
		[Unit]
		After=network.target
		[Service]
		Type=notify
		User=mysql
		ExecStart=$mysqld
		TimeoutSec=infinity
		Restart=on-failure
		RuntimeDirectory=mysqld
		PrivateTmp=yes
		Environment=MYSQLD_PARENT_PID=1
	END
	put "$1" /etc/mysql/conf.d/check.cnf <<-END
		[client]
		socket = /run/mysqld/mysqld.sock
		[mysqld]
		socket = /run/mysqld/mysqld.sock
		server_id = ${address[$1]}
		log_bin = binlog
		binlog_format = ROW
		loose_gtid_mode = ON
		loose_enforce_gtid_consistency = ON
	END
}

start_database() {
	on "$1" systemctl start "$mysql_unit"
	sql "$1" "SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY 'dba-secret'; GRANT ALL ON *.* TO dba WITH GRANT OPTION"
}

shop='CREATE DATABASE shop; CREATE TABLE shop.t (id SERIAL PRIMARY KEY); INSERT INTO shop.t () VALUES ()'

# cluster follows docs/production.md. The machines share the archive through a group.
cluster() {
	local name
	for name in db1 r1; do
		machine $name mysql-8.4
		start_database $name
	done
	sql db1 "$shop"
	on k1 install -d -g archive -m 2770 /srv/archive/mysql
	for name in k1 k2 k3; do on $name usermod --append --groups archive kingbus; done
	prints '*' on k1 kingbus init --archive file:///srv/archive/mysql --reads --primary-listen 0.0.0.0:3306 \
		--primary-networks all </dev/null
	for name in k2 k3; do on k1 kingbus node token 2>/dev/null | prints '*is a voter now*' on $name kingbus join k1; done
	prints '*The servers are prepared*' on k1 kingbus server prepare db1 r1 --backup-password-file backup.pw \
		--user dba --yes --confirm-gtids --password-file - <<<dba-secret
	# Large events take other system calls, in the port for applications and on the disk.
	on r1 MYSQL_PWD=dba-secret mysql --host=k1 --user=dba --execute "CREATE TABLE shop.large (id SERIAL, b LONGBLOB);
		INSERT INTO shop.large (b) VALUES (REPEAT('x', 8000000)); SELECT b FROM shop.large" >/dev/null
}

hook() {
	local name
	for name in k1 k2 k3; do
		put $name /usr/local/bin/hook 755 <test/packages/hook
		on $name ln -s /opt/client/bin/mysql /usr/bin/mysql
		on $name install -d -m 777 /usr/local/open /tmp/outside
		echo 'switch-hook: /usr/local/bin/hook' >>/mnt/$name/etc/kingbus/kingbus.yaml
		on $name systemctl restart kingbus
		await on $name kingbus health --ready
	done
	for name in r1 db1; do
		await on k1 kingbus source switch $name --dry-run
		prints '*' on k1 kingbus source switch $name
	done
	await prints $'after db1 r1\nafter r1 db1\nbefore db1 r1\nbefore r1 db1' sh -c 'sort /mnt/k?/var/lib/kingbus/hook.log'
}

# schedule HOST NODE ARCHIVE SERVERS sets the timer up by hand, as existing sites have.
schedule() {
	cp "/mnt/$2"/{etc/kingbus/keys/archive.key,root/backup.pw} "/mnt/$1/srv/"
	on "$1" install -d -g mysql -m 750 /etc/kingbus-backup
	on "$1" install -o mysql -m 400 /srv/{archive.key,backup.pw} /etc/kingbus-backup
	on "$1" install -m 600 /usr/share/kingbus/backup.env /etc/kingbus-backup
	on "$1" sed -i "s#s3://.*#file://$3#; s#REPLICA#$4#" /etc/kingbus-backup/backup.env
	printf '[Service]\nReadWritePaths=%s\nSupplementaryGroups=archive\n' "$3" |
		put "$1" /etc/systemd/system/kingbus-backup.service.d/archive.conf
	drop_in "$1" kingbus-backup.timer '[Timer]' OnCalendar= OnActiveSec=1 AccuracySec=1
}

# backups HOST SOURCE NODE lets the timer make a backup. The test of a second one replays the binlog.
backups() {
	on "$1" systemctl enable --quiet --now kingbus-backup.timer
	await prints '[1-9]*' property "$1" kingbus-backup InactiveEnterTimestampMonotonic
	prints success property "$1" kingbus-backup Result
	sql "$2" 'INSERT INTO shop.t () VALUES ()'
	await prints 2 sql "$1" 'SELECT COUNT(*) FROM shop.t'
	on "$1" systemctl start kingbus-backup
	prints '*restored* and [1-9]* transaction*' journal "$1" kingbus-backup
	# 444 is landlock_create_ruleset. If the kernel has it, the unit must not hide it.
	if perl -e 'exit(syscall(444, 0, 0, 1) < 2)'; then lacks Landlock journal "$1" kingbus-backup; fi
	prints '*  tested  *passed*' on "$3" runuser -u kingbus -- kingbus backup list
}

backup_timer() {
	install_package r1 new
	cp /mnt/k1/{etc/kingbus/keys/archive.key,root/backup.pw} /mnt/r1/root/
	local command=(kingbus backup schedule --from r1,db1 --password-file /root/backup.pw --json
		--archive file:///srv/archive/mysql --archive-identity-file /root/archive.key)
	drop_in r1 kingbus-backup.timer '[Timer]' OnCalendar= OnActiveSec=1 AccuracySec=1
	prints '*"changed": true*' on r1 "${command[@]}"
	prints '*"changed": false*' on r1 "${command[@]}" --strict
	backups r1 db1 k1
}

# The scratch server never answers. Neither it nor its directory may remain.
backup_time_limit() {
	prints 11h property r1 kingbus-backup TimeoutStartUSec
	put r1 /usr/local/sbin/mysqld 755 <<-END
		#!/bin/sh
		case \$* in *--version) exec $mysqld "\$@" ;; esac
		trap '' TERM
		exec sleep infinity
	END
	drop_in r1 kingbus-backup.service '[Service]' TimeoutStartSec=10
	on r1 systemctl start --no-block kingbus-backup
	await prints failed property r1 kingbus-backup ActiveState
	prints timeout property r1 kingbus-backup Result
	prints '' on r1 find /var/tmp /sys/fs/cgroup/system.slice -name '*kingbus-backup*'
}

# mariadb-backup reads the server's files from inside of the sandbox.
mariadb_backup() {
	machine m1 mariadb-11.8
	start_database m1
	sql m1 "$shop; GRANT RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR, SLAVE MONITOR ON *.*
		TO kingbus_backup IDENTIFIED BY 'backup-secret'"
	put m1 /root/backup.pw 600 <<<backup-secret
	install_package m1 new
	on m1 install -d -o kingbus -g kingbus -m 750 /srv/archive/mariadb
	prints '*' on m1 kingbus init --archive file:///srv/archive/mariadb --source mysql://dba@m1:3306 \
		--source-password-file - <<<dba-secret
	await on m1 test -d /srv/archive/mariadb/cluster
	on m1 chmod -R g+rwX /srv/archive/mariadb # so far, only the node could write there
	schedule m1 m1 /srv/archive/mariadb m1
	drop_in m1 kingbus-backup.service '[Service]' SupplementaryGroups=kingbus
	backups m1 m1 m1
}

# archive_mount restarts k3 while the archive's mount hangs, and then while it fails. A FUSE mount hangs as long as
# its device is open and nobody reads it. The first restart is that of an upgrade.
archive_mount() {
	prints full property k3 kingbus ProtectSystem
	lacks /srv/archive property k3 kingbus ReadWritePaths
	mknod /mnt/k3/fuse c 10 229
	on k3 systemd-run --quiet --unit nas sh -c 'exec 7<>/fuse
		mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0,allow_other nas /srv/archive && exec sleep infinity'
	await on k3 grep -q 'fuse nas' /proc/self/mountinfo
	on k3 sh -s configure 0.9.0 <packaging/postinstall.sh
	await on k3 kingbus health --ready
	on k3 systemctl stop nas
	on k3 systemctl restart kingbus
	await on k3 kingbus health --ready
	on k3 umount --lazy --no-canonicalize /srv/archive
	on k3 nsenter --mount --target "$(property k3 kingbus MainPID)" test -w /srv/archive/mysql
}

# interrupt_commit COMMAND… stops db1 with the command while a commit waits. Its client must get an error.
interrupt_commit() {
	local name client
	await sql db1 'INSERT INTO shop.t () VALUES ()'
	for name in k1 k2 k3; do on $name systemctl stop kingbus; done
	on r1 mysql --host=db1 --user=app --password=app-secret --execute 'INSERT INTO shop.t () VALUES ()' 2>/mnt/client &
	client=$!
	await prints '*semi-sync ACK*' sql db1 'SHOW PROCESSLIST'
	"$@"
	if wait $client; then fail "$*: MySQL has confirmed a commit that no node has"; fi
	prints '*Lost connection*' cat /mnt/client
	[ -n "${container[db1]:-}" ] || boot db1
	prints success property db1 "$mysql_unit" Result
	on db1 systemctl start "$mysql_unit"
	for name in k1 k2 k3; do on $name systemctl start kingbus; done
}

# mysql_stop follows docs/restart.md. db1 and r1 have no node.
mysql_stop() {
	local name handover=kingbus-handover@$mysql_unit
	await sql db1 "CREATE USER app IDENTIFIED BY 'app-secret'; GRANT INSERT ON shop.* TO app"
	install_package db1 new
	for name in db1 r1; do
		on $name install -D -m 644 -t "/etc/systemd/system/$mysql_unit.service.d" /usr/share/kingbus/mysql/kingbus-handover.conf
		on $name systemctl daemon-reload
		on $name systemctl start "$handover"
	done
	prints '' on db1 systemd-analyze verify "$mysql_unit.service" "$handover.service"
	interrupt_commit on db1 systemctl stop "$mysql_unit"
	interrupt_commit power_off db1
	prints '*were ended*were ended*' journal db1 "$handover"
	lacks killed journal db1 "$handover"
	on r1 systemctl restart "$mysql_unit"
	prints '*can stop without a switchover*' journal r1 "$handover"

	# A site may have kept the second drop-in of 0.9.0.
	await sql db1 "CREATE USER kingbus_stop@localhost IDENTIFIED BY 'stop-secret';
		GRANT PROCESS, CONNECTION_ADMIN, SYSTEM_USER, SYSTEM_VARIABLES_ADMIN ON *.* TO kingbus_stop@localhost"
	printf '[client]\nuser = kingbus_stop\npassword = stop-secret\nsocket = /run/mysqld/mysqld.sock\n' |
		put db1 /etc/kingbus-mysql-stop.cnf 600
	git show 37f49e19:packaging/mysql/kingbus-mysql-stop | put db1 /usr/local/sbin/kingbus-mysql-stop 755
	git show 37f49e19:packaging/mysql/kingbus-stop.conf | put db1 "/etc/systemd/system/$mysql_unit.service.d/kingbus-stop.conf"
	on db1 systemctl daemon-reload
	interrupt_commit on db1 systemctl stop "$mysql_unit"
	prints '*SIGTERM*Shutdown complete*' journal db1 "$mysql_unit"

	# A server that hangs is killed, and systemd does not start it again.
	on r1 systemctl kill --signal STOP "$mysql_unit"
	on r1 systemctl stop "$mysql_unit"
	prints '*was killed*' journal r1 "$handover"
	prints 0 property r1 "$mysql_unit" MainPID
}

no_forbidden_call() {
	local name
	for name in k1 k2 k3; do lacks 'Main process exited' journal $name kingbus; done
}
