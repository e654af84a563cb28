# For check.sh: the hosts of production.md. db1, r1 and k3 get nodes. The servers have the default settings.
# db1 has data, and an application on r3 writes to it. After the drills, r1 and r3 must have each commit in its ledger.

production_world() {
	local name
	chmod 755 /mnt/archive # the page gives the permissions
	for name in db1 r1 r3; do mysql_on "$name"; done
	initialize db1 r1
	for name in db1 r1; do on "$name" systemctl start "${server%-*}" & done
	wait
	for name in db1 r1 k3 r3; do cp "$package/kingbus_$new_version"_*.deb "/mnt/$name/root/"; done
	for name in db1 r1 k3; do
		if [[ $(pages_of "$site") == *upgrade.md* ]]; then
			mkdir "/mnt/$name/root/new"
			mv "/mnt/$name/root"/kingbus_*.deb "/mnt/$name/root/new/"
			cp "$package/kingbus_$old_version"_*.deb "/mnt/$name/root/"
		fi
		mkdir -p "/mnt/$name/var/lib/kingbus"
		mount -t tmpfs -o mode=755 "$name" "/mnt/$name/var/lib/kingbus"
		sed -i "s/.* $name\$/127.0.1.1 $name/" "/mnt/$name/etc/hosts" # as Debian's installer does
		accept_ssh "$name"
	done
}

# pay commits one number after the other, each over a new connection. After an error, it takes the next
# number, and the next one of the servers in /mnt/application.runs. A step of the page writes the nodes there.
pay() {
	local n servers address errors=0
	for ((n = 1; ; n++)); do
		read -ra servers 2>/dev/null </mnt/application.runs || break
		address=${servers[errors % ${#servers[@]}]}
		if on r3 mysql --host="${address%:*}" --port="${address#*:}" --user=shop --password=shop \
			-e "INSERT INTO shop.payments VALUES ($n)" 2>/dev/null; then
			echo $n
		else
			errors=$((errors + 1))
		fi
		sleep 0.1
	done >>$ledger
}

before_production() {
	ask db1 "CREATE DATABASE shop; CREATE TABLE shop.payments (n INT NOT NULL);
		CREATE USER shop IDENTIFIED BY 'shop'; GRANT INSERT ON shop.* TO shop"
	echo db1:3306 >/mnt/application.runs
	# As the first lines of the drills say.
	sed -Ei "/^## Test a failover/,\$ { /systemctl|--start/s/ mysql/ ${server%-*}/g }" /mnt/pages/docs/production.md
	[ "$site" != bucket ] || use_bucket
	pay &
	application=$!
}

# await_archive NODE returns when the archive has all commits.
await_archive() {
	local deadline=$((SECONDS + 120))
	sleep 1 # for the status
	until [[ $(on "$1" kingbus status --json | tr -d ' \n') =~ \"archive\":\{[^}]*\"behind_bytes\":0[,}] ]]; do
		[ $SECONDS -lt $deadline ] || fail "$page: the archive stays behind"
		sleep 1
	done
}

# drills_heading HEADING runs before each section of production.md.
drills_heading() {
	case $1 in
	'## Test a restore')
		local before deadline=$((SECONDS + 120))
		before=$(wc -l <$ledger)
		until [ "$(wc -l <$ledger)" -gt "$before" ]; do
			[ $SECONDS -lt $deadline ] || fail "$page: the application cannot write after the failover"
			sleep 0.1
		done
		stop_application
		await_archive k3
		;;
	esac
}

after_drills() {
	local host lost deadline=$((SECONDS + 120))
	for host in r1 r3; do
		lost=$(comm -23 <(sort $ledger) <(ask $host "$payments" | sort))
		[ -z "$lost" ] || fail "$page: $host lacks confirmed commits: $lost"
	done
	until [[ $(on k3 kingbus check) == *'from backups in the archive'* ]]; do
		[ $SECONDS -lt $deadline ] || fail "$page: the nodes do not see the backup"
		sleep 1
	done
	[[ $(on k3 kingbus backup list) == *'  tested  '* ]] || fail "$page: no backup has passed a test"
	for host in db1 r1 k3; do
		on $host runuser -u kingbus -- kingbus config check /etc/kingbus/kingbus.yaml >>/mnt/log ||
			fail "$page: the node $host would not start again"
	done
	[ -z "$(ask r1 "$payments" | uniq -d)" ] || fail "$page: r1 has commits twice"
	[ "$(ask r1 "$payments")" = "$(ask r3 "$payments")" ] || fail "$page: the restored server differs from the new source"
	say "the new source and the restored server have all $(wc -l <$ledger) confirmed commits"
	[ "$site" != bucket ] || check_bucket
}
