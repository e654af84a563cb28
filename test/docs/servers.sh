# For check.sh: installs $server, which is mysql-9.7, mysql-8.4 or mariadb-11.8, from $mysql on the hosts.

# cached_server SERVER prints its directory in the cache of test/kit/mysqltest, or nothing.
cached_server() {
	local cache=${KINGBUS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kingbus}/mysqltest
	find "$cache" -maxdepth 1 -name "$1[-.]*" -type d ! -name '*.tmp' 2>/dev/null | sort | tail -1
}

fetch_server() {
	[ -z "$(cached_server "$1")" ] || return 0
	say "$1 into the cache"
	KINGBUS_TEST_TIER=all go test -count=1 -run "^TestFlavours\$/^$1\$" ./test/kit/mysqltest
	[ -n "$(cached_server "$1")" ] || fail "no $1 in the cache: unset KINGBUS_TEST_MYSQLD, and take mysqld out of PATH"
}

# debian_programs HOST PROGRAM…: lets programs of another Debian release run with its libraries.
debian_programs() {
	local name=$1 program folder alias
	shift
	folder=/opt/mysql/usr/lib/$(basename "$(ls -d "$mysql"/usr/lib/*-linux-gnu)")
	for program; do
		# `kingbus server options --all` runs the first server that it finds in the command line of the process.
		[[ $server == mariadb-* && $program == sbin/* ]] && alias="--argv0 /usr/$program" || alias=''
		printf '#!/bin/sh\nexec /opt/mysql/usr/lib64/ld-linux-x86-64.so.2 --library-path %s:%s/systemd %s /opt/mysql/usr/%s "$@"\n' \
			"$folder" "$folder" "$alias" "$program" | put "$name" "/usr/$program" 755
	done
	ln -s /opt/mysql/usr/lib/mysql "/mnt/$name/usr/lib/mysql"
}

mysql_on() { # name: installs the programs of the server and a service, which is not started
	local name=$1 root=/mnt/$1 program options
	mkdir -p "$root/opt/mysql"
	mount --bind "$mysql" "$root/opt/mysql"
	options=$'mysqlx = 0\ninnodb_redo_log_capacity = 64M'
	case $server in
	mysql-9.7)
		debian_programs "$name" sbin/mysqld bin/{mysql,mysqladmin,mysqldump,mysqlbinlog}
		ln -s /opt/mysql/usr/share/mysql "$root/usr/share/mysql"
		;;
	mysql-8.4) # from conda-forge
		ln -s /opt/mysql/bin/mysqld "$root/usr/sbin/"
		# A scratch server reads no option file, and looks for its files in /usr.
		ln -s /opt/mysql/lib/plugin "$root/usr/lib/"
		ln -s /opt/mysql/share/mysql "$root/usr/share/"
		for program in mysql mysqladmin mysqldump mysqlbinlog; do ln -s /opt/mysql/bin/$program "$root/usr/bin/"; done
		options+=$'\nbasedir = /opt/mysql\ndatadir = /var/lib/mysql'
		;;
	mariadb-11.8)
		debian_programs "$name" sbin/{mysqld,mariadbd} bin/{mysql,mysqladmin,mariadb,mariadb-backup,mariadb-dump,my_print_defaults,resolveip}
		ln -s /opt/mysql/usr/share/mariadb "$root/usr/share/mariadb"
		cp "$mysql/usr/bin/mariadb-install-db" "$root/usr/bin/"
		options=''
		;;
	esac
	put "$name" /etc/mysql/my.cnf <<-END
		[mysqld]
		user = mysql
		innodb_buffer_pool_size = 64M
		$options
		!includedir /etc/mysql/conf.d/
	END
	put "$name" "/usr/lib/systemd/system/${server%-*}.service" <<-END
		[Service]
		ExecStart=/usr/sbin/mysqld
		User=mysql
		UMask=0077
		RestartSec=0.1
		RestartPreventExitStatus=1
	END
	mkdir -p "$root/etc/mysql/conf.d"
	on "$name" id mysql >/dev/null 2>&1 || on "$name" useradd --system --user-group --home-dir /var/lib/mysql --no-create-home mysql
	on "$name" install -d -o mysql -g mysql /var/lib/mysql /var/run/mysqld /var/lib/mysql-files
}

# initialize HOST…: gives each host a new data directory.
initialize() {
	local first=$1 name command=(mysqld --initialize-insecure)
	shift
	[ "$server" != mariadb-11.8 ] || command=(mariadb-install-db --skip-test-db)
	on "$first" "${command[@]}" >/mnt/initialize.log 2>&1 || fail "${command[*]}: $(tail -5 /mnt/initialize.log)"
	for name; do # each makes its own uuid and certificates
		cp -a "/mnt/$first/var/lib/mysql" "/mnt/$name/var/lib/"
		rm -f "/mnt/$name/var/lib/mysql"/{auto.cnf,*.pem}
	done
}
