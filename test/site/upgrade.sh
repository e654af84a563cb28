# For life.sh: a site of 0.6.0 or later tries this version, goes back, and then upgrades for good. check.sh provides the
# old package as /packages/old.deb, its manual as /packages/docs, and its collection, if any, as /packages/collection.
# shellcheck disable=SC2034,SC2154 # site.sh and life.sh share their variables

upgrade_steps=(set_up_old upgrade adopt crash_source lose_source replace_machine refuse_settings downgrade use_old
	upgrade finish refuse_downgrade adopt)
nodes=(db1 r1 k3) old_format=8
if [ -d "$packages/collection" ]; then
	old_format=9
	case $(dpkg-deb --field "$packages/old.deb" Version) in
	0.8.0*) old_format=10 ;;
	0.9.0*) old_format=11 ;;
	esac
	upgrade_steps=(set_up_with_old_collection adopt refuse_difference upgrade keep_files run_again downgrade use_old
		upgrade finish refuse_downgrade)
fi

# The playbook of 0.7.0 leaves the replica with other settings than the source. That stops patch, but not setup.
set_up_with_old_collection() {
	sql db1 'REVOKE ALL ON *.* FROM shop; GRANT ALL ON shop.* TO shop' # it would hang behind these commits
	put db1 /etc/mysql/conf.d/shop.cnf <<<$'[mysqld]\ndefault_time_zone = +01:00'
	on db1 systemctl restart "$server"
	cp "$packages/old.deb" .
	install_collection "$packages/collection"
	play "${first_run[@]}" -e kingbus_package=old.deb
	install_collection /mnt/collection
	write_to 127.0.0.1
	runs old.deb $old_format
}

# old_lines PAGE FIRST LAST prints lines of the old manual.
old_lines() { sed -n "s/^   //; /^$2/,/^$3/p" "$packages/docs/$1.md"; }
prepare_old() { run db1 "echo dba-secret | kingbus server prepare db1 r1 --user dba --yes --password-file - $*"; }

# set_up_old follows the production pages of 0.6.0, which had no playbooks.
set_up_old() {
	local name listen='--primary-listen 0.0.0.0:6446'
	sql db1 'REVOKE ALL ON *.* FROM shop; GRANT ALL ON shop.* TO shop' # as those pages demand
	for name in "${nodes[@]}"; do
		run "$name" 'dpkg --install /packages/old.deb'
		run "$name" 'groupadd --gid 2500 kingbus-archive; usermod -aG kingbus-archive kingbus'
	done
	run k3 'chgrp kingbus-archive /srv/archive; chmod 2770 /srv/archive'
	run k3 "kingbus init --archive file:///srv/archive --reads --failover auto $listen"
	for name in db1 r1; do
		run k3 "kingbus node token | ssh $name kingbus join k3 $listen"
		sql $name "SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY 'dba-secret';
			GRANT ALL ON *.* TO dba WITH GRANT OPTION"
	done
	run k3 'kingbus config set rejoin=rewind failover-limit=3 primary-networks=10.77.0.0/24'
	"prepare_old_$server"
	await on k3 kingbus finding accept unseen_rewind
	schedule_old_backups

	cp /mnt/k3/etc/kingbus/keys/ca.pem /mnt/app/etc/haproxy/kingbus-ca.pem
	old_lines find-source 'listen source' '```' |
		sed '/```/,$d; /server k/s/3306/6446/; s/k1/db1/g; s/k2/r1/g' >>/mnt/app/etc/haproxy/haproxy.cfg
	run app 'systemctl restart haproxy'
	write_to 127.0.0.1

	sed -i '/^kingbus_applications:/,+1d' inventory.yml
	echo 'kingbus_dba_user: dba' >>group_vars/all.yml
	cp "$packages/old.deb" .
	runs old.deb $old_format
}

prepare_old_mysql() { prepare_old --backup-password-file backup.pw --confirm-gtids; }

prepare_old_mariadb() {
	local name archive='--archive file:///srv/archive --archive-identity-file /etc/kingbus/keys/archive.key'
	for name in db1 r1; do # that manual assumes a server that listens on the network
		run $name 'sed -i /^bind-address/d /etc/mysql/mariadb.conf.d/50-server.cnf'
		run $name 'systemctl disable --now mariadb.socket; systemctl restart mariadb'
	done
	prepare_old --backup-password-file backup.pw
	for name in db1 r1; do
		prints '*' on $name sh -ec "$(old_lines production-mariadb 'cd .etc.mysql' 'systemctl restart')"
	done
	run k3 "kingbus source change --accept-key ''; kingbus source start"
	await_commits
	run db1 "kingbus backup create --from db1 --password-file backup.pw $archive"
	run r1 'systemctl stop mariadb; mv /var/lib/mysql /var/lib/mysql.old'
	run r1 "kingbus restore into /var/lib/mysql --to latest --start mariadb --replica $archive"
	prepare_old
	for name in mariadb_rewind replica_writers; do await on k3 kingbus finding accept $name; done
}

schedule_old_backups() {
	cp /mnt/db1/root/backup.pw /mnt/r1/root
	on r1 sh -ec 'install -d -g mysql -m 750 /etc/kingbus-backup
		install -o mysql -m 400 /etc/kingbus/keys/archive.key backup.pw /etc/kingbus-backup
		sed "s#s3://.*#file:///srv/archive#; s#REPLICA#r1#" /usr/share/kingbus/backup.env >/etc/kingbus-backup/backup.env'
	drop_in r1 kingbus-backup.service '[Service]' ReadWritePaths=/srv/archive SupplementaryGroups=kingbus-archive
	run r1 'systemctl start kingbus-backup.service; systemctl enable --now kingbus-backup.timer'
}

# runs DEB FORMAT checks the process of each node, the data format, and the protection.
runs() {
	local name sum
	sum=$(dpkg-deb --fsys-tarfile "$1" | tar --extract --to-stdout ./usr/bin/kingbus | cksum)
	await_protection
	for name in "${nodes[@]}"; do
		prints "$sum *" on "$name" cksum "/proc/$(property "$name" kingbus MainPID)/exe"
		# The comparison of 0.9.0 does not find its node if the environment has a setting. run_again tries the new one.
		[ "$1" != old.deb ] || on "$name" systemctl reset-failed 'kingbus-compare*'
		prints '' on "$name" systemctl list-units --state failed,not-found --no-legend 'kingbus*'
	done
	prints "$2" ask 'r["cluster"]["format"]' status
	echo "all nodes run $(dpkg-deb --field "$1" Version), with data format $2"
}

fingerprint() {
	local name
	for name in "${nodes[@]}"; do
		on "$name" sh -c 'find /etc/kingbus* /etc/mysql /etc/systemd/system /usr/bin/kingbus /var/cache/kingbus* \
			-type f -exec cksum {} + 2>&1 | sort'
		property "$name" kingbus InvocationID
	done
}

# refused REASON PLAYBOOK… requires that a playbook stops, and leaves the files and the nodes as they were.
refused() {
	fingerprint >before
	! try_play "${@:2}" || fail "the playbook has passed"
	grep --max-count 1 --only-matching "\"msg\": .*$1.*" play.log || fail "want $1, got: $(tail -30 play.log)"
	fingerprint | diff before - || fail "the playbook has changed something"
}

upgrade() {
	play patch
	runs kingbus.deb $old_format
	prints "*HELD at data format $old_format*" on k3 kingbus status
}

# adopt adds what 0.6.0 does not know: the notifications and the handover.
adopt() {
	play setup
	run k3 'kingbus notify test'
	prints active property r1 "kingbus-handover@$server" ActiveState
}

# keep_files requires that setup keeps the edits in the files of the old playbook.
keep_files() {
	local file edited=()
	for file in /mnt/{db1,r1}/etc/{mysql/*.conf.d/zz-kingbus*,systemd/system/*.d/{archive,kingbus-handover}.conf}; do
		[ -e "$file" ] || continue
		echo '# edited' >>"$file"
		edited+=("$file")
	done
	fingerprint >before
	adopt
	fingerprint | diff before - >changes || true
	# The file with the source's options is converted, and the tuning leaves the files that the server reads last.
	! grep -E '^(max_|slave_parallel|ssl_)' /mnt/{db1,r1}/etc/mysql/*.conf.d/zz-kingbus* || fail "these lines have not moved"
	for file in "${edited[@]}"; do
		[[ $file == *-source.cnf ]] || grep -qx '# edited' "$file" || fail "$file has lost an edit"
	done
	[ -z "$(find /mnt/r1/etc/mysql -name zz-kingbus-source.cnf)" ] || fail "r1 still reads the source's options last"
	! grep -q '^<.*zz-kingbus-source.cnf' changes || on r1 grep -q +01:00 /etc/mysql/conf.d/00-kingbus-source.cnf
	! grep '^<' changes | grep -Ev 'zz-kingbus(-source|-added)?.cnf' || fail "the playbook has changed these files, or has restarted these nodes"
	sed -n 's/^> .* /  added /p' changes
	is_complete
}

crash_source() {
	local old
	old=$(source_host)
	echo "$old loses its power, and starts again after the failover"
	cut_power "$old"
	await_commits
	lacks "$old" source_host
	power_on "$old"
	runs kingbus.deb $old_format
}

# refuse_line FILE LINE REASON requires that one line on one machine prevents the downgrade.
refuse_line() {
	echo "$2" >>"/mnt/r1$1"
	refused "$3" downgrade -e kingbus_package=old.deb
	sed -i '$d' "/mnt/r1$1"
}

refuse_settings() {
	refused 'No machine has a newer' downgrade
	refuse_line /etc/kingbus/kingbus.yaml 'inject-empty: true' inject-empty
	refuse_line /etc/kingbus-backup/backup.env 'CREATE_OPTIONS="--once-within 1h"' once-within
	refuse_line /etc/kingbus-backup/backup.env KINGBUS_INJECT_EMPTY=true INJECT_EMPTY
	[ "$server" != mariadb ] || refuse_line /etc/mysql/conf.d/kingbus.cnf 'init_slave = /*kingbus-starts*/' skip_slave
}

downgrade() {
	play downgrade -e kingbus_package=old.deb
	runs old.deb $old_format
	if [ $old_format = 8 ]; then refused 'needs kingbus 0.7.0' setup; else play setup; fi
}

# use_old restarts each server while it is a replica, and makes and tests a backup.
use_old() {
	local replica
	for _ in 1 2; do
		replica=$(running_servers | grep -vx "$(source_host)")
		run "$replica" "systemctl restart $server"
		await_commits
		await prints 1 sql "$replica" "SELECT orders >= $(confirmed) FROM shop.totals"
		await_protection
		run k3 "kingbus source switch $replica"
	done
	run r1 'systemctl start kingbus-backup.service'
	runs old.deb $old_format
}

finish() {
	play finish
	runs kingbus.deb 12
	lacks HOLD_DATA_FORMAT cat /mnt/{db1,r1,k3}/etc/kingbus/environment
}

refuse_downgrade() { refused 'writes data format 12' downgrade -e kingbus_package=old.deb; }
