# For site.sh: the disks of new machines. $images/base is Debian 12. $images/mariadb and $images/mysql also
# have a server, as its package installs it, and keep that package in /var/cache/apt/archives.

build_images() {
	local root=$images/$server
	local system=systemd,systemd-sysv,dbus,iproute2,openssh-server,procps,sudo,xz-utils
	debian "$images/base" $system,python3,python3-apt,python3-pymysql,haproxy,keepalived bookworm
	fetch_server mysql-8.4
	[ ! -e "$root.complete" ] || [ ! -e "$root/usr/sbin/keepalived" ] || return 0
	say "$server in $root"
	rm -rf "$root" "$root.complete"
	cp -a "$images/base" "$root"
	rm -f "$root"/var/cache/apt/archives/*.deb
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
	cp /etc/{hosts,resolv.conf} "$root/etc"
	in_image 'apt-get update; apt-get install --yes --no-install-recommends cron; apt-get clean'
	"install_$server"
	rm "$root/usr/sbin/policy-rc.d"
	touch "$root.complete"
}

# in_image SCRIPT has a PID namespace, because MariaDB's package stops all servers that it sees.
in_image() {
	DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp unshare --pid --fork --mount-proc --root="$root" sh -ec "$1" \
		>"$root.log" 2>&1 || fail "$server: $(tail -5 "$root.log")"
}

install_mariadb() {
	in_image 'apt-get install --yes --no-install-recommends -o DPkg::Options::=--force-unsafe-io mariadb-server mariadb-backup'
}

# Debian 12 has no MySQL. This package has a unit and scripts that act like those of Oracle's package.
# Its programs are links to the build that the other tests use.
install_mysql() {
	local tree=$root/tmp/package
	cp -r "$repository/test/site/mysql-server" "$tree"
	mkdir -p "$tree"/usr/{bin,sbin,lib,share} "$tree/etc/mysql/conf.d"
	ln -s /opt/client/bin/mysqld "$tree/usr/sbin"
	ln -s /opt/client/bin/{mysql,mysqladmin,mysqldump,mysqlbinlog} "$tree/usr/bin"
	ln -s /opt/client/lib/plugin "$tree/usr/lib"
	ln -s /opt/client/share/mysql "$tree/usr/share"
	cp -a "$(cached_server mysql-8.4)/root" "$root/opt/client"
	in_image 'dpkg-deb --build /tmp/package /var/cache/apt/archives; dpkg --install /var/cache/apt/archives/*.deb'
	rm -r "$tree" "$root/opt/client" "$root"/var/lib/mysql/{auto.cnf,*.pem} # each server creates its own
}
