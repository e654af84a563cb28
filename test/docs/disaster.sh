# For check.sh: causes the loss that each section of disaster-recovery.md begins with. Afterwards, db1 must have
# each commit of the ledger once, and kingbus must archive new ones.

# commit HOST adds one row there, and to the ledger.
commit() {
	local n
	n=$(ask "$1" 'SELECT MAX(n) + 1 FROM shop.payments')
	run sql "$1" "INSERT INTO shop.payments VALUES ($n)" || fail "$page: $1 confirms no commit"
	echo "$n" >>$ledger
}

# lose SERVICE DIRECTORY HOST…: kills a service, and empties its directory. Its settings stay.
lose() {
	local host
	for host in "${@:3}"; do
		on "$host" sh -c "touch /run/units/$1.stop; ! systemctl is-active $1 || systemctl kill $1" >/dev/null
	done
	for host in "${@:3}"; do on "$host" sh -ec "systemctl stop $1; find $2 -mindepth 1 -delete"; done
}

# dump SOURCE PROGRAM…: gives db1 and the node a dump, and the password of its administrator.
dump() {
	ask "$1" "CREATE USER admin IDENTIFIED BY 'admin-secret'; GRANT ALL ON *.* TO admin"
	on "$@" --all-databases --single-transaction --routines --events 2>>/mnt/log >/mnt/db1/root/backup.sql
	cp /mnt/{db1,"$node"}/root/backup.sql
	echo admin-secret | put "$node" /root/admin.pw 600
}

# replace_nodes HOST…: leaves only the package of kingbus there, and gives the first host the archive's key.
replace_nodes() {
	local host
	cp "/mnt/$1/etc/kingbus/keys/archive.key" /mnt/archive.key
	for host; do
		on "$host" sh -ec 'rm -rf /etc/kingbus /etc/systemd/system/kingbus.service.d; groupdel kingbus-archive || true
			dpkg --force-confmiss --install kingbus_*.deb' >>/mnt/log
	done
	install -m 600 /mnt/archive.key "/mnt/$1/root/"
}

# lose_machines replaces the hosts of the production page with new ones. Only the archive remains, and the key on c1.
lose_machines() {
	local host
	stop_application
	await_archive k3
	lose kingbus /var/lib/kingbus db1 r1 k3
	lose "${server%-*}" /var/lib/mysql db1 r1
	for host in db1 r1 k3; do
		on $host dpkg --purge kingbus >>/mnt/log 2>&1
		find "/mnt/$host"/{etc,root,run/units} -mindepth 1 -delete
		rm -rf "/mnt/$host/var/lib/mysql.old"
		cp -a "/mnt/new/$host/." "/mnt/$host/"
		on $host sh -c 'dpkg --install kingbus_*.deb' >>/mnt/log
	done
	initialize db1 r1
	for host in db1 r1; do on $host systemctl start "${server%-*}"; done
	cp /mnt/c1/root/archive.key /mnt/db1/root/
}

# disaster_world is production_world, and remembers what a new machine has.
disaster_world() {
	local host
	production_world
	for host in db1 r1 k3; do
		mkdir -p /mnt/new/$host
		cp -a "/mnt/$host"/{etc,root} /mnt/new/$host
	done
}

# run_printed runs the commands that `kingbus recover --init` has printed, and nothing else.
run_printed() {
	local text machine count=1 kind='' where='' commands='' line=0 printed
	mapfile -t printed < <(tr -d '\r' </mnt/log | sed -n '/^Done: the directory belongs/,$s/^     //p')
	for text in "${printed[@]}"; do
		text=${text//DBA/dba}
		[[ $text != '# on '* ]] || { where=${text#'# on '}; continue; }
		for machine in r1 k3; do
			kind=sh commands=${text//MACHINE/$machine} count=$((count + 1))
			case $text in
			'kingbus check'*) perform until $'…\nautomatic failover yes to r1\npoint-in-time recovery yes …\n…' ;;
			*) perform '' '' ;;
			esac
			[[ $text == *MACHINE* ]] || break
		done
	done
	say "$count command lines lead from new machines to a green check"
}

is_source() { [[ $(on k3 kingbus source show) == *"$1:3306"* && $(ask "$1" 'SELECT @@read_only') == @(0|OFF) ]]; }

# after_drill: the site has its data and its nightly backup, and survives the loss of its source again.
after_drill() {
	local host
	run_printed
	[[ $site != *mariadb || $(ask db1 'SELECT @@server_id') != 1 ]] || fail "$page: db1 has its former server_id"
	commit db1
	await 'the servers differ' same_payments
	has_ledger db1 || fail "$page: db1 lacks these confirmed commits"
	for host in db1 r1; do
		on $host systemctl is-enabled kingbus-backup.timer >>/mnt/log || fail "$page: $host makes no nightly backup"
	done
	on db1 sh -c "touch /run/units/${server%-*}.stop; systemctl kill ${server%-*}"
	await 'there is no automatic failover' is_source r1
	run sh r3 "mysql --host=k3 --port=6446 --user=shop --password=shop -e 'INSERT INTO shop.payments VALUES (0)'" >>/mnt/log ||
		fail "$page: the application cannot write through port 6446"
	has_ledger r1 || fail "$page: r1 lacks these confirmed commits"
	[ -z "$(ask r1 "$payments" | uniq -d)" ] || fail "$page: r1 has commits twice"
	say "after the disaster and a failover, r1 has all $(wc -l <$ledger) confirmed commits"
}

# before_disaster SECTION
before_disaster() {
	[ "$1" != all-servers-are-lost-too ] || { lose_machines; return; }
	local source=db1 nodes=(k3 k1 k2) settings=''
	[ "$site" != mariadb ] || source=r1 nodes=(k3 db1 r1)
	node=${nodes[0]}
	case $1 in
	from-a-dump) dump $source mysqldump --source-data=2; settings='event_scheduler = OFF' ;;
	from-a-dump-of-mariadb) dump $source mariadb-dump --master-data=2 --gtid; settings='server_id = 77' ;;
	esac
	commit $source
	await_archive "$node"
	lose kingbus /var/lib/kingbus "${nodes[@]}"
	[ "$site" = mariadb ] || replace_nodes "${nodes[@]}" # there, the recovery uses saved settings
	[ "$1" != all-nodes-are-lost ] || return 0
	lose "${server%-*}" /var/lib/mysql db1 r1
	printf '[mysqld]\n%s\n' "$settings" | put db1 /etc/mysql/conf.d/recovery.cnf
	initialize db1
	on db1 systemctl start "${server%-*}"
}

follows() { [[ $(on "$node" kingbus source show) == *streaming* ]]; }

after_disaster() {
	await 'kingbus does not follow db1' follows
	commit db1
	await_archive "$node"
	has_ledger db1 || fail "$page: db1 lacks these confirmed commits"
	[ -z "$(ask db1 "$payments" | uniq -d)" ] || fail "$page: db1 has commits twice"
}
