# For check.sh: docs/primary-listen.md as it is written, while an application repeats its statements after errors.
# The machines db1, r1 and k3 have nodes. VRRP stays on the bridge of the site.

nodes=(db1 r1 k3) shared=10.77.0.50 ledger=/mnt/app/root/ledger

# block LANGUAGE prints the block of the page that has this language, with the address of the site.
block() { sed -n "/^ *\`\`\`$1\$/,/^ *\`\`\`\$/{ /\`\`\`/d; s/10\.0\.0\.50/$shared/; p }" "$repository/docs/primary-listen.md"; }

holders() {
	local name
	for name in "${nodes[@]}"; do [ -z "$(ip -n "$name" address show to $shared)" ] || echo "$name"; done
}

has_one_holder() { [ "$(holders | wc -l)" = 1 ]; }
has_moved_from() { has_one_holder && [ "$(holders)" != "$1" ]; }
has_confirmed() { [ "$(wc -l <$ledger)" -ge "$1" ]; }
await_commits() { await has_confirmed $(($(wc -l <$ledger) + 20)); }

# settle waits until each node could take the address, and checks that none of them does.
settle() {
	local name holder
	holder=$(holders)
	for name in "${nodes[@]}"; do
		await on "$name" kingbus health --ready
		await prints '*Entering @(BACKUP|MASTER) STATE' last_state "$name"
	done
	sleep 5 # a machine that preempts would do so after 3.6 s
	await_commits
	prints "$holder" holders
}

last_state() { journal "$1" keepalived | grep 'Entering .* STATE' | tail -1; }

# check_ledger: each confirmed order is stored, no order is stored twice, and no client has waited in vain.
check_ledger() {
	local confirmed
	await_commits
	confirmed=$(cut -d ' ' -f 1 $ledger | sort)
	prints '' sql db1 'SELECT number FROM shop.orders GROUP BY number HAVING COUNT(*) > 1'
	prints '' comm -23 <(echo "$confirmed") <(sql db1 'SELECT number FROM shop.orders' | sort)
	lacks 'timed out' journal app application
	awk -v from="$checked" 'NR > from && $2 - last > most { most = $2 - last } { last = $2 }
		END { printf "%d orders, each stored once; longest pause %.1f s\n", NR, most }' $ledger
	checked=$(wc -l <$ledger)
}

set_up() {
	local name
	for name in "${nodes[@]}"; do on "$name" dpkg --install /packages/kingbus.deb >/dev/null; done
	on r1 systemctl --quiet disable --now mariadb.socket mariadb
	on db1 sh -ec 'cd /etc/mysql
		systemctl --quiet disable --now mariadb.socket
		sed -i "s/^bind-address.*/bind-address = 0.0.0.0/" mariadb.conf.d/50-server.cnf
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db1 -keyout key.pem -out cert.pem 2>/dev/null; chown mysql key.pem
		printf "[mysqld]\nlog_bin\nbinlog_format = ROW\nssl_key = $PWD/key.pem\nssl_cert = $PWD/cert.pem\n" >conf.d/site.cnf
		systemctl restart mariadb'
	sql db1 "GRANT ALL ON *.* TO dba IDENTIFIED BY 'dba-secret' WITH GRANT OPTION;
		CREATE DATABASE shop; CREATE TABLE shop.orders (id SERIAL, number BIGINT);
		GRANT ALL ON shop.* TO shop IDENTIFIED BY 'shop-secret'"
	prints '*' on k3 kingbus init --primary-listen 0.0.0.0:6446 --primary-networks all \
		--source mysql://dba@db1:3306 --source-password-file - <<<dba-secret
	for name in db1 r1; do
		on k3 kingbus node token 2>/dev/null | prints '*is a voter now*' on $name kingbus join k3
	done
	for name in "${nodes[@]}"; do
		block conf | put "$name" /etc/keepalived/keepalived.conf
		prints '*' on "$name" sh -ec "$(block sh)"
	done
	await has_one_holder
	put app /root/repeater.py <"$repository/test/site/repeater.py"
	touch $ledger
	checked=1
	on app systemd-run --quiet --unit application --same-dir python3 repeater.py $shared 6446
	settle
}

stop_holder() {
	local holder
	holder=$(holders)
	on "$holder" systemctl stop kingbus
	await has_moved_from "$holder"
	await_commits
	on "$holder" systemctl start kingbus
	settle
}

restart_holder() {
	on "$(holders)" systemctl restart kingbus
	await_commits
	settle
}

reboot_holder() {
	local holder
	while [ "$(holders)" = db1 ]; do stop_holder; done # it has the source
	holder=$(holders)
	reboot_machine "$holder"
	await has_moved_from "$holder"
	settle
}

# kill_leader: the address stays during an election.
kill_leader() {
	local holder other=k3
	holder=$(holders)
	[ "$holder" != k3 ] || other=r1
	await on $other kingbus node transfer $other
	on $other systemctl kill --signal KILL kingbus
	await_commits
	settle
	prints "$holder" holders
}

for step in set_up stop_holder stop_holder stop_holder restart_holder reboot_holder kill_leader; do
	say "${step//_/ }"
	$step
	check_ledger
done
