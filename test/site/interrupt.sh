# For life.sh: the operator's machine dies five times during the setup of a MariaDB. The application must go on without
# anybody's help, and the next run must continue the work.
# shellcheck disable=SC2154 # site.sh and life.sh share their variables

is_preparing() { on db1 pgrep --full '^[^ ]*kingbus server prepare'; }
is_restarting() { has_reached 'kingbus server install' && [ "$(property "$1" kingbus-restart ActiveState)" = active ]; }
is_copying() { [ -e /mnt/r1/etc/kingbus/unfinished-copy ]; }
has_start_settings() { [ -e /mnt/db1/etc/mysql/mariadb.conf.d/zz-kingbus-start.cnf ]; }
has_restarted() { [ "$(sql db1 'SELECT @@log_bin')" = 1 ]; }
has_reached() { grep -q "^TASK.*$1" play.log; }
after_first_restart() { has_reached 'Configure the source' && has_restarted; }
during_prepare() { has_reached 'server prepare' && is_preparing; }

# interrupt WHEN CONDITION… kills the playbook and its SSH connections as soon as the condition holds.
interrupt() {
	local from playbook socket
	from=$(confirmed)
	: >play.log
	setsid timeout 1h ansible-playbook -i inventory.yml kingbus.cluster.setup "${first_run[@]:1}" </dev/null &>play.log &
	playbook=$!
	until "${@:2}" &>/dev/null; do
		kill -0 $playbook || fail "the playbook has ended before its interruption $1: $(tail -30 play.log)"
		sleep 0.05
	done
	kill -KILL -- -$playbook
	wait $playbook 2>/dev/null || true
	for socket in "$ANSIBLE_SSH_CONTROL_PATH_DIR"/*; do ssh -S "$socket" -O exit db1 2>/dev/null || true; done
	await prints inactive property db1 kingbus-restart ActiveState
	await prints 0 sql db1 'SELECT @@read_only' # this application would not notice, but others would
	await_commits
	say "interrupted $1: longest pause $(longest_pause "$from") s"
}

set_up_interrupted() {
	give_past
	interrupt 'just after the first restart' after_first_restart
	interrupt 'during prepare' during_prepare
	interrupt 'during the second restart' has_start_settings
	interrupt 'before the copy' has_reached 'Look for a backup'
	interrupt 'during the copy' is_copying
	set_up
}
