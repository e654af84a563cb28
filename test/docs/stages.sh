# For check.sh: the hosts of stages.md, and of the pages about backups and disaster recovery. k1 to k3 get nodes.
# r1 is a replica of db1, and b1 makes backups. An application on r3 writes during all four stages.

stages_world() {
	local name
	for name in db1 r1 r3 b1; do mysql_on "$name"; done
	for name in db1:1 r1:2; do
		printf '[mysqld]\nserver_id = %d\ngtid_mode = ON\nenforce_gtid_consistency = ON\n' "${name#*:}" |
			put "${name%:*}" /etc/mysql/conf.d/gtid.cnf
	done
	for name in db1 r3; do # the settings of a keyring belong beside the plugins, and must not reach the cache
		mkdir -p /mnt/over/$name/mysql/{up,work}
		mount -t overlay mysql -o "lowerdir=$mysql,upperdir=/mnt/over/$name/mysql/up,workdir=/mnt/over/$name/mysql/work" \
			/mnt/$name/opt/mysql
	done
	initialize db1 r1
	for name in db1 r1; do on "$name" systemctl start mysql & done
	wait
	install -d -g 2500 -m 2770 /mnt/archive
	for name in $archive_hosts; do
		cp "$package/kingbus_$new_version"_*.deb "/mnt/$name/root/"
		on "$name" sh -ec 'dpkg --install kingbus_*.deb
			groupadd --gid 2500 kingbus-archive; usermod -aG kingbus-archive kingbus' >>/mnt/log
	done
	for name in k1 k2 k3; do accept_ssh $name; done
}

before_stages() {
	ask db1 "CREATE USER dba IDENTIFIED BY 'dba-secret'; GRANT ALL ON *.* TO dba WITH GRANT OPTION;
		CREATE USER kingbus IDENTIFIED BY 'source-secret', repl IDENTIFIED BY 'repl';
		GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO kingbus, repl"
	echo source-secret | put k1 /root/source.pw 600
	ask r1 "SET PERSIST super_read_only = ON; CHANGE REPLICATION SOURCE TO SOURCE_HOST = 'db1', SOURCE_USER = 'repl',
		SOURCE_PASSWORD = 'repl', SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1; START REPLICA"
	before_production
}

after_stages() {
	stop_application
	after_outage
}

# answers COMMANDS prints what the reader types, if the commands ask.
answers() {
	case $1 in
	*'kingbus server prepare'*) printf 'dba-secret\nyes\n' ;;
	*'kingbus recover'*) echo recover ;;
	esac
}

# at_terminal HOST COMMANDS ANSWERS prints a command that runs the commands at a terminal.
at_terminal() {
	put "$1" /run/block <<<"$2"
	echo "script --quiet --return --command 'bash -e /run/block' /dev/null <<<'$3'"
}
