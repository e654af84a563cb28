# shellcheck shell=bash
# For life.sh: a month in the life of a site without Ansible. The operator pastes the commands of the manual, and the
# application verifies the company's CA.
# shellcheck disable=SC2034,SC2154 # site.sh and life.sh share their variables

. "$repository/test/docs/passwords.sh"

month_steps=(follow_production give_certificates change_option renew_certificates rotate_passwords lose_db1
	leave_out_steps add_machine reboot_machines run_timers)

# block PAGE HEADING [N] prints the first or Nth block of code after a heading, without prompts.
block() {
	awk -v heading="$2" -v want="${3:-1}" '
		$0 ~ "^#+ " heading "$" { found = 1 }
		found && /^ *```/ { if (open && n == want) exit; open = !open; n += open; next }
		open && n == want { sub(/^[a-z0-9]+# /, ""); print; printed = 1 }
		END { exit !printed }' "$repository/docs/$1.md" |
		sed -E "s/(restart|--start) mysql\$/\\1 $server/" || fail "docs/$1.md lacks block ${3:-1} after $2"
}

# try_paste HOST COMMANDS runs them as in a root shell, and types the passwords.
try_paste() {
	grep -v '^ *#' <<<"$2" | sed "s/^ */$1# /"
	on "$1" bash -eo pipefail -c "$(answering "$2")" </dev/null &>pasted
}
paste_on() { try_paste "$@" || fail "$(tail -30 pasted)"; }

await_alike() { await on k3 kingbus check --alike; }

follow_production() {
	local name
	sql db1 'REVOKE ALL ON *.* FROM shop; GRANT ALL ON shop.* TO shop'
	for name in db1 r1 k3; do
		cp "$packages/kingbus.deb" "/mnt/$name/root/kingbus_1.deb"
		paste_on $name "$(block production 'Set up')"
	done
	paste_on db1 "$(block production 'Set up' 2 | grep -v '^scp ')"
	for name in db1 r1; do sql $name "$(block production 'Prepare the servers')"; done
	if [ "$server" = mysql ]; then
		paste_on db1 "$(block production 'With MySQL')"
	else
		for name in 1 2 3; do paste_on db1 "$(block production 'With MariaDB' $name)"; done
	fi
	balance db1
	paste_on db1 "$(block production 'Back up')"
	await_alike
}

# balance HOST gives the application's HAProxy the nodes of that host, r1 and k3.
balance() {
	install -m 644 /mnt/k3/etc/kingbus/keys/ca.pem /mnt/app/etc/haproxy/kingbus-ca.pem
	sed -i '/^listen source/,$d' /mnt/app/etc/haproxy/haproxy.cfg
	block find-source HAProxy | sed "s/db1/$1/g" >>/mnt/app/etc/haproxy/haproxy.cfg
	run app 'systemctl reload-or-restart haproxy'
	write_to "$balancer"
}

# issue HOST puts a new key and its certificate where docs/certificates.md expects them.
issue() {
	local dir=/mnt/$1/etc/mysql/tls request=(openssl req -x509 -newkey rsa:2048 -nodes -days 90)
	[ -e company.pem ] || prints '*' "${request[@]}" -subj /CN=company -keyout company.key -out company.pem
	mkdir -p "$dir"
	prints '*' "${request[@]}" -subj /CN=mysql.corp -CA company.pem -CAkey company.key -keyout "$dir/key.pem" \
		-out "$dir/cert.pem" -addext "subjectAltName=DNS:mysql.corp,DNS:$1" -addext basicConstraints=CA:FALSE
	cp company.pem "$dir/ca.pem"
}

# source_last prints the running servers in the order in which the manual changes them.
source_last() {
	local source
	source=$(source_host)
	running_servers | grep -vx "$source"
	echo "$source"
}

give_certificates() {
	local name
	for name in $(source_last); do
		issue "$name"
		paste_on "$name" "$(block certificates 'Install them')"
		await_protection
	done
	echo '127.0.0.1 mysql.corp' >>/mnt/app/etc/hosts
	cp company.pem /mnt/app/root/ca.pem
	balancer=mysql.corp
	write_to $balancer
	await_alike
}

change_option() {
	local name file=mysql.conf.d/mysqld.cnf step=2
	[ "$server" = mysql ] || file=mariadb.conf.d/50-server.cnf
	for name in db1 r1; do
		sed -i "/^\[mysqld\]/a $(block change-option 'Change a server option' | xargs)" "/mnt/$name/etc/mysql/$file"
		sed -i '/^\[mysqld\]/a max_relay_log_size = 16M' "/mnt/$name/etc/mysql/$file" # kingbus sets that one, too
	done
	for name in $(source_last); do
		paste_on "$name" "$(block change-option 'Change a server option' $((step++)))"
	done
	has_option db1 r1
	for name in db1 r1; do prints $((16 << 20)) sql $name 'SELECT @@max_relay_log_size'; done
}

has_option() {
	local name
	for name; do prints $((256 << 20)) sql "$name" 'SELECT @@max_allowed_packet'; done
}

# renew_certificates loads the new certificate of the source, and restarts the replica with its own.
renew_certificates() {
	local name other=MariaDB
	[ "$server" = mysql ] || other=MySQL
	for name in db1 r1; do issue $name; done
	sql "$(source_host)" "$(block certificates 'Renew them' | grep -v -- "-- $other")"
	run "$(source_last | head -1)" "systemctl restart $server"
	await_alike
	run k3 "kingbus switchover $(source_last | head -1)"
	await_alike
}

rotate_passwords() {
	paste_on db1 'kingbus server rotate-password --user dba --backup-password-file backup.pw --yes'
	paste_on db1 "$(grep --only-matching 'ssh r1 kingbus backup schedule[^`]*' pasted)"
	await_alike
}

lose_db1() {
	[ "$(source_host)" = db1 ] || run k3 'kingbus switchover db1'
	await_alike
	echo 'db1 is lost'
	cut_power db1
	await_commits
	await prints r1 source_host
	paste_on r1 "$(block add-machine 'Remove the lost machine')"
	grep -F 'kingbus node token' pasted || fail "server remove has not printed the first step: $(<pasted)"
}

# new_db2 has what docs/add-machine.md demands of the new machine.
new_db2() {
	new_machine db2
	run db2 'dpkg --install /packages/kingbus.deb'
	issue db2
	paste_on db2 "$(block certificates 'Install them' | sed '/^END$/q')"
}

# leave_out_steps forgets each line in turn, and ignores the errors of the others.
leave_out_steps() {
	local lines forgotten i
	mapfile -t lines < <(block add-machine 'Add the new machine')
	prints 5 echo ${#lines[@]}
	for forgotten in "${!lines[@]}"; do
		echo "without line $((forgotten + 1))"
		new_db2
		for i in "${!lines[@]}"; do
			[ "$i" = "$forgotten" ] || try_paste r1 "${lines[i]}" || tail -1 pasted
		done
		sleep 30 # for the findings that end by themselves
		! on k3 kingbus check --alike >checked 2>&1 || fail "check --alike is green: $(<checked)"
		grep -E '^[a-zA-Z -]+  no |\[[a-z_]+\]$' checked
		cut_power db2
		on r1 kingbus node remove db2 &>/dev/null || lacks db2 on r1 kingbus node list
		on r1 kingbus server remove db2 &>/dev/null || lacks db2 on r1 kingbus server list
	done
}

add_machine() {
	local lines i
	mapfile -t lines < <(block add-machine 'Add the new machine')
	lines+=("$(block add-machine Check)")
	new_db2
	for i in 0 1 2 3 4; do
		paste_on r1 "${lines[i]}"
		[[ ${lines[i + 1]} =~ kingbus\ [a-z]+\ [a-z-]+ ]]
		grep -F "${BASH_REMATCH[0]}" pasted || fail "the command has not printed the next one: $(<pasted)"
	done
	await_alike
	has_option db2
	balance db2
}

reboot_machines() {
	local name
	for name in r1 db2 k3; do
		echo "$name# systemctl reboot"
		reboot_machine $name
		await_alike
		await_commits
	done
}

# run_timers lets a night pass on each machine.
run_timers() {
	local name
	for name in r1 db2; do
		sed -i 's/ --once-within 30m//' /mnt/$name/lib/systemd/system/kingbus-backup.service
		run $name 'systemctl daemon-reload; systemctl start kingbus-backup kingbus-compare'
	done
	await_alike
}
