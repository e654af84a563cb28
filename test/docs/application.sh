# For check.sh: an application that writes to db1 while own-backups.md runs, and the checks
# of its data afterwards. The application keeps a ledger of the commits that db1 has confirmed.
#
# Each transaction inserts its number into shop.payments. That table has no key, so a transaction
# that is applied twice causes no error. During the restore, it also inserts an order.

ledger=/mnt/ledger

# ask HOST SQL: prints the result without headings.
ask() { on "$1" mysql --skip-column-names -e "$2"; }

# start_application [orders]: returns after ten commits.
start_application() {
	local n order='' first
	touch $ledger /mnt/application.runs
	first=$(($(wc -l <$ledger) + 1))
	for ((n = first; ; n++)); do
		[ -e /mnt/application.runs ] || break
		[ -z "${1:-}" ] || order="INSERT INTO shop.orders (what) VALUES ('order $n');"
		echo "BEGIN; INSERT INTO shop.payments VALUES ($n); $order COMMIT; SELECT $n;"
		sleep 0.02
	done | on db1 mysql --skip-column-names --unbuffered >>$ledger &
	application=$!
	until [ "$(wc -l <$ledger)" -ge $((first + 10)) ]; do
		kill -0 $application || fail "the application has ended"
		sleep 0.1
	done
}

stop_application() {
	rm /mnt/application.runs
	wait $application || fail "a transaction of the application has failed"
}

# has HOST SQL FIRST LAST: the result has exactly the lines of the ledger from FIRST to LAST.
has() {
	local wrong
	wrong=$(diff <(sed -n "$3,$4p" $ledger) <(ask "$1" "$2")) || fail "$page: $1 differs from the ledger in $2: $wrong"
}

payments='SELECT n FROM shop.payments ORDER BY n'
orders="SELECT SUBSTRING(what, 7) FROM shop.orders WHERE what LIKE 'order %' ORDER BY id"
others="SELECT * FROM shop.orders WHERE what NOT LIKE 'order %' ORDER BY id"

before_page() {
	case $1 in
	own-backups.md:make-a-dump)
		ask db1 'CREATE TABLE shop.payments (n INT NOT NULL)'
		start_application
		;;
	own-backups.md:restore-a-server)
		on r3 systemctl start mysql
		first_order=$(($(wc -l <$ledger) + 1)) other_orders=$(ask db1 "$others")
		start_application orders
		;;
	production.md | production.md:set-up) before_production ;;
	stages.md:the-four-stages) before_stages ;;
	disaster-recovery.md:*) before_disaster "${1#*:}" ;;
	*) [[ $site != @(production|bucket) ]] || before_outage "$1" ;;
	esac
}

after_page() {
	case $1 in
	own-backups.md:replay-files-with-mysqlbinlog)
		stop_application
		ask r1 "DO WAIT_FOR_EXECUTED_GTID_SET('$(ask db1 'SELECT @@GLOBAL.gtid_executed')', 120)"
		has r1 "$payments" 1 '$'
		;;
	own-backups.md:restore-a-server)
		stop_application
		check_restore
		on r3 systemctl stop mysql
		ask db1 "DROP TABLE shop.payments; DELETE FROM shop.orders WHERE what LIKE 'order %'"
		;;
	production.md) after_drills ;;
	stages.md:the-four-stages) after_stages ;;
	large-databases.md) after_snapshots ;;
	disaster-recovery.md:all-servers-*) after_drill ;;
	disaster-recovery.md:*) after_disaster ;;
	*) [[ $site != @(production|bucket) ]] || after_outage ;;
	esac
}

# check_restore: the source has every order once. The restored server has everything before the
# mistake, and nothing else.
check_restore() {
	local mistake kept host
	has db1 "$orders" "$first_order" '$'
	mistake=$(cat /mnt/k1/root/mistake.gtid)
	[[ $(ask r3 'SELECT @@GLOBAL.gtid_executed') == *"${mistake%:*}:1-$((${mistake##*:} - 1))"* ]] ||
		fail "$page: r3 does not end before $mistake"
	kept=$(ask r3 'SELECT MAX(n) FROM shop.payments')
	[ "$kept" -gt "$first_order" ] && [ "$kept" -lt "$(wc -l <$ledger)" ] ||
		fail "$page: the application has not written before and after the mistake"
	has r3 "$payments" 1 "$kept"
	has r3 "$orders" "$first_order" "$kept"
	for host in db1 r3; do
		[ "$(ask $host "$others")" = "$other_orders" ] || fail "$page: $host lacks the older orders"
	done
	say "the data match the ledger: $kept commits before the mistake, $(wc -l <$ledger) in all"
}
