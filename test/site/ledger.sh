# For life.sh: the application on the host app, and the comparison of its ledger with the servers.

ledger=/mnt/app/root/ledger balancer=127.0.0.1
[ ! -e /mnt/app/root/ca.pem ] || balancer=mysql.corp

start_application() {
	sql db1 "CREATE DATABASE shop; CREATE TABLE shop.orders (id BIGINT PRIMARY KEY, at TIMESTAMP DEFAULT NOW());
		CREATE TABLE shop.totals (id INT PRIMARY KEY, orders INT); INSERT INTO shop.totals VALUES (1, 0);
		CREATE USER shop IDENTIFIED BY 'shop-secret'; GRANT ALL ON *.* TO shop"
	put app /root/application.py <"$repository/test/site/application.py"
	touch $ledger lost
	on app systemd-run --quiet --unit application --same-dir python3 application.py "$server"
	write_to db1
}

confirmed() { wc -l <$ledger; }
has_confirmed() { [ "$(confirmed)" -ge "$1" ]; }
await_commits() { await has_confirmed $(($(confirmed) + 20)); }

write_to() {
	put app /root/target <<<"$1"
	await_commits
}

# longest_pause LINE prints the longest time between two commits, from that line of the ledger on.
longest_pause() {
	awk -v from="$1" 'NR > from && $2 - last > most { most = $2 - last } { last = $2 } END { printf "%.2f", most }' $ledger
}

# missing HOST prints the confirmed orders that a server lacks, except those in the file lost.
missing() {
	sql "$1" 'SELECT id FROM shop.orders' >stored || return
	comm -23 <(cut -d ' ' -f 1 $ledger | sort) <(sort stored lost) | sort -n
}

same_data() {
	local name checksum='CHECKSUM TABLE shop.orders, shop.totals'
	for name; do
		prints '' missing "$name"
		prints 1 sql "$name" 'SELECT orders = (SELECT COUNT(*) FROM shop.orders) FROM shop.totals'
		prints "$(sql "$1" "$checksum")" sql "$name" "$checksum"
	done
}

# compare HOST… pauses the application until the servers have each confirmed order, and equal tables.
compare() {
	rm /mnt/app/root/target
	await same_data "$@"
	write_to "$balancer"
}
