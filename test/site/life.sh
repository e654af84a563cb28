# For check.sh: what a small team does with docs/ansible.md, while its application writes. To run single steps:
#
#	test/site/site.sh in SITE source test/site/life.sh all|interrupted|replica|way-back|month|night|STEP…

steps=(set_up_with_mistakes run_again refuse_difference patch_machines reinstall_package reboot_source
	stop_all stop_without_node lose_source replace_machine run_again lose_all run_again)

. "$repository/test/site/ledger.sh"
. "$repository/test/site/past.sh"
. "$repository/test/site/interrupt.sh"
. "$repository/test/site/upgrade.sh"
. "$repository/test/site/month.sh"
. "$repository/test/site/night.sh"
mkdir -p /mnt/operator
cd /mnt/operator

# run HOST WORDS… prints a command line, and runs it there.
run() {
	echo "$1# ${*:2}"
	prints '*' on "$1" DEBIAN_FRONTEND=noninteractive sh -ec "${*:2}" </dev/null
}

try_play() {
	echo "\$ ansible-playbook -i inventory.yml kingbus.cluster.$*"
	timeout 1h ansible-playbook -i inventory.yml "kingbus.cluster.$1" "${@:2}" </dev/null &>play.log
}

play() {
	try_play "$@" || fail "$(tail -30 play.log)"
	! grep -e dba-secret -e root-secret -e hook-secret -e AGE-SECRET-KEY play.log || fail "the playbook has printed a secret"
}

# ask EXPRESSION COMMAND… prints a Python expression, in which r is the result of a command of kingbus.
ask() { on k3 kingbus "${@:2}" --json | python3 -c "import json, sys; r = json.load(sys.stdin); print($1)"; }
source_host() { ask 'next(s["name"] for s in r if s["source"])' server list; }
running_servers() { for name in db1 r1 db2; do is_off $name || echo $name; done; }
await_protection() { await on k3 kingbus check --goal no-loss,failover,recovery; }

install_collection() {
	tar --directory "$1" --create --gzip --file collection.tar.gz --files-from <(ls "$1")
	ansible-galaxy collection install --force --offline collection.tar.gz </dev/null &>play.log || fail "$(<play.log)"
}

# begin creates the site before kingbus, and what the operator brings along.
begin() {
	setsid --fork python3 "$repository/test/site/receiver.py" control </dev/null &>>notifications
	(cd "$repository" && packaging/collection.sh 0.0.0 /mnt/collection)
	install_collection /mnt/collection
	cp "$packages/kingbus.deb" .
	awk '/^```$/ && found { exit } found; /^```yaml/ { found = 1 }' "$repository/docs/ansible.md" >inventory.yml
	install -D /dev/stdin group_vars/all.yml <<-END
		kingbus_dba_password: dba-secret
		kingbus_settings: {primary-networks: 10.77.0.0/24}
		kingbus_notify_url: http://control:8080/hook-secret
		kingbus_heartbeat_url: http://control:8080/hook-secret
	END
	start_application
}

first_run=(setup -e kingbus_first_source=db1 -e kingbus_restart_source=true)
[ "$server" = mariadb ] || first_run[-1]=kingbus_confirm_gtids=true

# is_complete checks the units of both servers.
is_complete() {
	local name
	for name in db1 r1; do
		prints active property $name "kingbus-handover@$server" ActiveState
		prints active property $name kingbus-backup.timer ActiveState
		prints enabled property $name kingbus-compare UnitFileState
	done
}

set_up_with_mistakes() {
	give_past
	refused 'Did you mean kingbus_port? If a name is your own' "${first_run[@]}" -e kingbus_ports=1
	[ "$server" = mysql ] || refuse_override # MySQL persists these values, which overrides all files
	set_up
	sed 's/^/  the application sees /' behaviour
}

# The end of my.cnf wins over the files of kingbus, and would turn the syncs off at the next restart.
refuse_override() {
	local file=/mnt/db1/etc/mysql/mariadb.cnf line started
	line=$(($(wc -l <$file) + 1)) started=$(property db1 mariadb InvocationID)
	printf '%s\n' 'sync_binlog = 0' 'innodb_flush_log_at_trx_commit = 2' 'binlog_format = MIXED' >>$file
	! try_play "${first_run[@]}" || fail "the playbook has passed although my.cnf turns the syncs off"
	grep --only-matching "fatal: .db1.*cnf:$line.*" play.log || fail "$(tail -30 play.log)"
	prints "$started" property db1 mariadb InvocationID
	prints '' on db1 find /etc/mysql -name '*kingbus*'
	sed -i "$line,\$d" $file
}

set_up() {
	give_past
	play "${first_run[@]}"
	write_to 127.0.0.1
	behave_alike
	await jobs_have_run
	await grep -q 'notifications arrive here' notifications
	is_complete
	echo 'kingbus_ports: [80]' >group_vars/kingbus_nodes.yml # from now on, a similar name must not stop a playbook
}

# advice WORDS prints the first command in the playbook's error that begins with these words.
advice() { grep '^fatal' play.log | grep --only-matching --max-count 1 "$1[^\`]*" | head -1; }

# An existing replica keeps its settings, so the playbook stops, and the operator follows its advice.
set_up_with_replica() {
	give_replica
	interrupt 'during the restart of the replica' is_restarting r1
	await prints inactive property r1 kingbus-restart ActiveState
	await prints '*Yes?Yes*' sql r1 'SHOW SLAVE STATUS'
	! try_play "${first_run[@]}" || fail "the playbook has passed although the settings differ"
	grep -q 'would promote it' play.log || fail "$(tail -30 play.log)"
	for name in db1 r1; do
		on $name test -e /etc/mysql/mariadb.conf.d/zz-kingbus-start.cnf
		on $name test ! -e /etc/systemd/system/mariadb.service.d/kingbus-handover.conf
	done
	run db1 "$(advice 'kingbus server options') | ssh r1 $(advice 'kingbus server install')"
	prints '*Yes?Yes*' sql r1 'SHOW SLAVE STATUS'
	set_up
}

run_again() {
	play setup
	! grep ' changed=[1-9]' play.log || fail "the run has changed something: $(grep -B 3 '^changed' play.log)"
	run r1 'systemctl start kingbus-compare'
}

has_finding() { [[ $(on k3 kingbus check) == *"$1"* ]]; }

# refuse_difference gives the replica another time zone for a while.
refuse_difference() {
	local zone
	zone=$(sql db1 'SELECT @@GLOBAL.time_zone')
	sql r1 "SET GLOBAL time_zone = '+05:00'"
	await has_finding +05:00
	refused 'time_zone.*kingbus finding accept other_settings r1' patch -e kingbus_reboot=always
	sql r1 "SET GLOBAL time_zone = '$zone'"
	await eval '! has_finding +05:00'
}

patch_machines() {
	publish_update
	play patch -e kingbus_reboot=always
	for name in db1 r1; do prints '*+1' on $name dpkg-query --show "$server-server"; done
}

reinstall_package() {
	local old
	old=$(source_host)
	run "$old" "apt-get install --yes --reinstall $server-server"
	await_protection
	lacks "$old" source_host
	await grep -q switchover_done notifications
}

reboot_source() {
	local old
	old=$(source_host)
	echo "$old# systemctl reboot"
	reboot_machine "$old"
	await_protection
	lacks "$old" source_host
	await grep -q switchover_done notifications
}

stop_all() {
	local began=$SECONDS
	echo 'db1 r1 k3# systemctl poweroff'
	shut_down db1 r1 k3
	echo "all are off after $((SECONDS - began)) s, and start again"
	power_on db1 r1 k3
	await_protection
}

# The handover needs the password of root, which only db1 has had so far.
stop_without_node() {
	local old
	old=$(source_host)
	[ "$old" = db1 ] || [ ! -e /mnt/db1/root/.my.cnf ] || put "$old" /root/.my.cnf 600 </mnt/db1/root/.my.cnf
	run "$old" "systemctl stop kingbus; systemctl restart $server; systemctl start kingbus"
	prints '*were ended*' journal "$old" "kingbus-handover@$server" --lines 10
	await_protection
}

lose_source() {
	source_host >lost-host
	echo "$(<lost-host) loses its power"
	cut_power "$(<lost-host)"
	await_commits
	await grep -q failover_done notifications
	! try_play setup || fail "the playbook has passed without a machine"
	! grep ' changed=[1-9]' play.log || fail "the playbook has changed something without a machine"
	echo 'it stops, and changes nothing'
}

replace_machine() {
	new_machine "$(<lost-host)"
	play replace -e "kingbus_lost=$(<lost-host)"
	behave_alike
	is_complete
}

is_archived() { [ "$(date +%s --date "$(ask 'r["archive"]["newest"]' status)")" -gt "$1" ]; }

# lose_all follows docs/disaster-recovery.md, with nothing but the archive, its key and the inventory.
# Only the last commits may be lost, and none that the status called archived.
lose_all() {
	local safe
	safe=$(tail -1 $ledger | cut -d ' ' -f 1)
	await is_archived $((EPOCHSECONDS + 1))
	echo 'db1, r1 and k3 are lost, and new machines replace them'
	cut_power db1 r1 k3
	new_machine db1 r1 k3
	rm /mnt/app/root/target
	recover_source
	missing db1 >unarchived
	prints "$(<unarchived)" awk -v last="$(sql db1 "SELECT GREATEST(MAX(id), $safe) FROM shop.orders")" \
		'$1 > last { print $1 }' $ledger
	echo "the last $(wc -l <unarchived) commits had not reached the archive"
	cat unarchived >>lost
	recover_cluster
}

recover_cluster() {
	run app 'rm /etc/haproxy/kingbus-ca.pem'
	# The application waits, because the playbook must also find a replica's place in an empty binlog.
	play setup -e kingbus_restart_source="$([ "$server" = mariadb ] && echo true || echo false)"
	write_to 127.0.0.1
	sed -i '/^SERVER_AUDIT$/d; /^CONNECTION_CONTROL$/d' behaviour # a backup knows only plugins that data or logins need
	prints enabled property db1 kingbus UnitFileState
	behave_alike
	is_complete
}

# recover_source runs the commands that recover prints, until the playbook can take over.
recover_source() {
	local line
	cp archive.key /mnt/db1/root
	run db1 'dpkg --install /packages/kingbus.deb'
	run db1 'kingbus recover --init --from-archive file:///srv/archive --archive-identity-file archive.key' \
		'--new-source db1:3306 --yes-i-know-that-data-can-be-lost >steps'
	while read -r line; do
		# The new machine does not know the password of root. A stopped server needs no login.
		[[ $line != 'kingbus server install'* ]] || line="systemctl stop $server; ${line% --restart}; systemctl start $server"
		run db1 "$line"
	done < <(sed -n '/ssh MACHINE/d; /^1\. /,/^ *kingbus source start/s/^     \([^#]\)/\1/p' /mnt/db1/root/steps)
}

[ "$1" != all ] || set -- "${steps[@]}"
[ "$1" != interrupted ] || set -- set_up_interrupted run_again reinstall_package
[ "$1" != replica ] || set -- set_up_with_replica run_again reinstall_package
[ "$1" != way-back ] || set -- "${upgrade_steps[@]}"
[ "$1" != month ] || set -- "${month_steps[@]}"
[ "$1" != night ] || set -- "${night_steps[@]}"
[ -e $ledger ] || begin
for step; do
	say "${step//_/ }"
	first=$(confirmed)
	$step
	await_commits
	pause=$(longest_pause "$first")
	# shellcheck disable=SC2046 # one word for each server
	compare $(running_servers)
	behaves_as_before
	sed 's/^/  received /' notifications
	: >notifications
	echo "longest pause $pause s; the source is $(source_host); $(confirmed) confirmed commits are checked"
done
