# shellcheck shell=bash
# For life.sh: the patch night of docs/restart.md.

# shellcheck disable=SC2034 # life.sh runs them
night_steps=(set_up patch_in_each_order patch_twice hold_backups patch_and_lose replace_machine)

# patch_loop HOST… is the loop of the manual. It fails if it has stopped early.
patch_loop() {
	local name
	for name; do
		echo "$name# kingbus maintenance && apt-get update && apt-get -y upgrade && shutdown -r +1"
		timeout 20m ssh "$name" 'kingbus maintenance && apt-get -qq update && apt-get -qq -y upgrade && shutdown -r +1' \
			</dev/null 2>&1 || return
	done
}

# A healthy night only sends information.
is_quiet() {
	await_protection
	! grep -E 'WARNING|CRITICAL' notifications || fail "the patch night has raised an alarm"
}

patch_in_each_order() {
	local order
	for order in 'db1 r1 k3' 'db1 k3 r1' 'r1 db1 k3' 'r1 k3 db1' 'k3 db1 r1' 'k3 r1 db1'; do
		# shellcheck disable=SC2086 # one word for each machine
		patch_loop $order || fail "the loop over $order has stopped"
		run "${order%% *}" 'kingbus maintenance --wait'
		is_quiet
	done
}

# k3 may be the last one. Unlike `on`, ssh does not hold up its reboot.
none_in_maintenance() { ssh k3 kingbus maintenance --wait </dev/null; }

# If two loops meet on a machine, one of them can lose the lock of apt, or its connection. The other one goes on.
patch_twice() {
	local first second completed=0
	patch_loop db1 r1 k3 >first.log &
	first=$!
	patch_loop k3 db1 r1 >second.log &
	second=$!
	! wait $first || completed=$((completed + 1))
	! wait $second || completed=$((completed + 1))
	tail -n +1 first.log second.log
	[ $completed -gt 0 ] || fail "both loops have stopped"
	await none_in_maintenance
	is_quiet
}

# A maintenance waits for a backup. Then the timer must rest, even while the node is down, and work again afterwards.
hold_backups() {
	run r1 'systemctl start --no-block kingbus-backup'
	await on r1 test -d /run/kingbus-backup
	run r1 'kingbus maintenance'
	prints inactive property r1 kingbus-backup ActiveState
	prints '*no backup was made*' on r1 sh -c '! kingbus backup schedule --now'
	run r1 'systemctl stop kingbus; systemctl start kingbus-backup kingbus-compare'
	prints no property r1 kingbus-backup ConditionResult
	prints no property r1 kingbus-compare ConditionResult
	run r1 'systemctl start kingbus'
	await on r1 kingbus health --ready
	run r1 'kingbus maintenance --end; systemctl start kingbus-backup'
	prints yes property r1 kingbus-backup ConditionResult
	is_quiet
}

# The machine of the source does not return. The loop must stop at the next one, and the silence must end.
patch_and_lose() {
	source_host >lost-host
	run "$(<lost-host)" 'kingbus maintenance --limit 1min && shutdown --poweroff +0'
	! patch_loop k3 >loop.log || fail "k3 restarts although $(<lost-host) is missing"
	grep "kingbus node remove $(<lost-host)" loop.log || fail "$(<loop.log)"
	await grep -qE 'WARNING|CRITICAL' notifications
}
