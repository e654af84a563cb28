# For life.sh: the habits of a server that has run for years before kingbus arrives.
# shellcheck disable=SC2034,SC2154 # site.sh and life.sh share their variables

# sql HOST STATEMENTS also works at a copy, whose machine does not know the password of root.
sql() {
	local client=(mysql --batch --skip-column-names)
	on "$1" mysql --execute 'DO 0' &>/dev/null || client=(MYSQL_PWD=root-secret "${client[@]}")
	on "$1" "${client[@]}" --execute "$2"
}

give_past() {
	[ ! -e /mnt/db1/root/.my.cnf ] || return 0
	put db1 /etc/mysql/conf.d/shop.cnf <<-END
		[mysqld]
		default_time_zone = +01:00
		sql_mode = NO_ENGINE_SUBSTITUTION,PIPES_AS_CONCAT
		max_allowed_packet = 128M
		event_scheduler = ON
		auto_increment_increment = 2
		max_heap_table_size = 64M
	END
	"follow_guides_$server" | on db1 tee --append /etc/mysql/my.cnf >/dev/null
	on db1 systemctl restart "$server"
	sql db1 "CREATE TABLE shop.notes (id INT PRIMARY KEY) ENGINE = MyISAM ROW_FORMAT = FIXED; INSERT INTO shop.notes VALUES (7);
		CREATE TABLE shop.jobs (id SERIAL, kind CHAR(5));
		CREATE EVENT shop.tick ON SCHEDULE EVERY 2 SECOND DO INSERT INTO shop.jobs (kind) VALUES ('event');
		ALTER USER root@localhost IDENTIFIED BY 'root-secret'"
	put db1 /root/.my.cnf 600 <<<$'[client]\npassword = root-secret'
	# The job runs only at the source, as docs/ansible.md advises.
	on db1 crontab - <<-'END'
		* * * * * mysql -Nse 'SELECT @@read_only' | grep -qxE '0|OFF' && mysql -e "INSERT INTO shop.jobs (kind) VALUES ('cron')"
	END
	[ "$server" = mariadb ] || convert_tables
	behaviour db1 3306 >behaviour
	await_commits
	first=$(confirmed) # the restart above is no pause of the playbook
}

# Guides append their lines to my.cnf, after its includes. These are from ERPNext's.
follow_guides_mariadb() {
	printf '%s\n' '[mysqld]' 'character-set-client-handshake = FALSE' 'character-set-server = utf8mb4' \
		'collation-server = utf8mb4_unicode_ci' 'plugin_load_add = auth_ed25519' 'plugin_load_add = server_audit'
}

follow_guides_mysql() {
	printf '%s\n' '[mysqld]' 'character-set-server = utf8mb4' 'collation-server = utf8mb4_unicode_ci' \
		'plugin_load_add = connection_control.so'
}

# behaviour HOST PORT prints what an application sees there. It announces latin1, but sends UTF-8.
behaviour() {
	on "$(running_servers | head -1)" MYSQL_PWD=shop-secret mysql --no-defaults --host "$1" --port "$2" --user shop \
		--default-character-set=latin1 --batch --skip-column-names --execute "
		CREATE TEMPORARY TABLE shop.probe (id SERIAL, word VARCHAR(9)); INSERT INTO shop.probe (word) VALUES ('café'), ('é');
		SELECT id, HEX(word), COLLATION(word) FROM shop.probe;
		SELECT TIMEDIFF(NOW(), UTC_TIMESTAMP()), @@collation_connection, @@max_heap_table_size;
		SELECT plugin_name FROM information_schema.plugins WHERE plugin_status = 'ACTIVE'
			AND plugin_name IN ('ed25519', 'SERVER_AUDIT', 'CONNECTION_CONTROL') ORDER BY 1"
}

# behaves_as_before compares the present source with the server before kingbus.
behaves_as_before() { [ ! -e behaviour ] || prints "$(<behaviour)" behaviour k3 6446; }

# give_replica makes r1 a MariaDB replica by file and position, with Debian's settings.
give_replica() {
	put db1 /etc/mysql/conf.d/binlog.cnf <<<$'[mysqld]\nlog_bin = shop-bin\nserver_id = 10\ninit_connect = "DO 1"'
	give_past
	sql r1 "CHANGE MASTER TO master_host = 'db1', master_user = 'shop', master_password = 'shop-secret'"
	on db1 mysqldump --all-databases --events --master-data --flush-privileges | on r1 mysql
	cp /mnt/db1/root/.my.cnf /mnt/r1/root
	put r1 /etc/mysql/conf.d/replica.cnf <<<$'[mysqld]\nskip_slave_start'
	sql r1 'START SLAVE'
}

# convert_tables runs the statements that the playbook prints.
convert_tables() {
	refused 'only InnoDB' "${first_run[@]}"
	sql db1 "$(grep --only-matching 'ALTER TABLE [^;]*;' play.log)"
}

behave_alike() {
	local query='SELECT @@time_zone, @@sql_mode, @@max_allowed_packet'
	prints "$(sql db1 "$query")" sql r1 "$query"
	[[ $(sql db1 'SHOW TABLES FROM shop') != *notes* ]] ||
		prints '+01:00*PIPES_AS_CONCAT*134217728?7' sql r1 "$query, id FROM shop.notes"
}

jobs_have_run() { prints 2 sql r1 'SELECT COUNT(DISTINCT kind) FROM shop.jobs'; }
