# For life.sh: a site of 0.10.0 tries this version, goes back, and then upgrades for good. check.sh provides the old
# package as /packages/old.deb, and its collection as /packages/collection.
# shellcheck disable=SC2034,SC2154 # site.sh and life.sh share their variables

upgrade_steps=(set_up_with_old_collection adopt refuse_difference upgrade keep_files run_again refuse_settings downgrade
	use_old upgrade crash_source lose_source replace_machine finish refuse_downgrade)
nodes=(db1 r1 k3) old_format=12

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

# runs DEB FORMAT checks the process of each node, the data format, and the protection.
runs() {
	local name sum
	sum=$(dpkg-deb --fsys-tarfile "$1" | tar --extract --to-stdout ./usr/bin/kingbus | cksum)
	await_protection
	for name in "${nodes[@]}"; do
		prints "$sum *" on "$name" cksum "/proc/$(property "$name" kingbus MainPID)/exe"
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

# adopt runs the new setup at the old site.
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
	for file in "${edited[@]}"; do
		grep -qx '# edited' "$file" || fail "$file has lost an edit"
	done
	! grep '^<' changes || fail "the playbook has changed these files, or has restarted these nodes"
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
	refuse_line /etc/kingbus/kingbus.yaml 'primary-accept-window: true' primary-accept-window
	refuse_line /etc/kingbus-backup/backup.env 'CREATE_OPTIONS="--newer-flag"' newer-flag
	refuse_line /etc/kingbus-backup/backup.env KINGBUS_PRIMARY_ACCEPT_WINDOW=true PRIMARY_ACCEPT_WINDOW
}

downgrade() {
	play downgrade -e kingbus_package=old.deb
	runs old.deb $old_format
	play setup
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
	runs kingbus.deb 13
	lacks HOLD_DATA_FORMAT cat /mnt/{db1,r1,k3}/etc/kingbus/environment
}

refuse_downgrade() { refused 'writes data format 13' downgrade -e kingbus_package=old.deb; }
