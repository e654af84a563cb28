# For check.sh: each page after production.md begins with a healthy production set-up whose source is db1. Its steps in
# test/docs/steps cause the outage, and add their commits to the ledger. Afterwards, both servers must match it.

# await TEXT COMMAND…: repeats the command until it succeeds, or fails with the text and its last output.
await() {
	local text=$1 out deadline=$((SECONDS + 120))
	shift
	until out=$("$@" 2>&1); do
		[ $SECONDS -lt $deadline ] || fail "$page: $text: $out"
		sleep 0.5
	done
}

protected() { await 'no failover is possible' on k3 kingbus check --goal failover; }

make_source() {
	protected
	[ "$(ask "$1" 'SELECT @@read_only')" = 0 ] || on k3 kingbus switchover "$1" >>/mnt/log
	protected
}

# small_disk moves the data of db1 to a file system of its own, which a step can fill.
small_disk() {
	local data=/mnt/db1/var/lib/mysql
	make_source r1
	on db1 systemctl stop mysql
	mv $data $data.old
	mkdir $data
	mount -t tmpfs -o size=400m db1 $data
	cp -a $data.old/. $data
	rm -r $data.old
	on db1 systemctl start mysql
}

before_outage() {
	[ "$1" != outage/commits-hang.md ] || small_disk
	make_source db1
}

has_ledger() { ! comm -23 <(sort $ledger) <(ask "$1" "$payments" | sort) | grep .; }

same_payments() { diff <(ask db1 "$payments") <(ask r1 "$payments"); }

# within_budget succeeds if the nodes have no more connections to db1 than privileges.md says.
within_budget() {
	local budget used
	budget=$(sed -n 's/^| regular work.* | \([0-9]*\) |$/\1/p' /mnt/pages/docs/privileges.md)
	used=$(ask db1 "SELECT COUNT(*) FROM information_schema.processlist WHERE user LIKE 'kingbus%'")
	echo "$used of $budget"
	[ "$used" -le "$budget" ]
}

after_outage() {
	await 'db1 lacks confirmed commits' has_ledger db1
	await 'r1 differs from db1' same_payments
	protected
	await 'the nodes have too many connections' within_budget
}
