#!/usr/bin/env bash
# Runs the task pages of docs/. It runs every block of commands as it
# is written, and compares the output with the next block of text. It needs root, and the network
# only the first time.
#
#	test/docs/check.sh [DIR]    creates the Debian in DIR, and keeps it for the next time
#
# DOCS_CHECK_LOG=FILE also writes the whole output to a file. DOCS_CHECK_PAGES='production.md undo.md'
# runs only these pages. Most pages need what the pages before them have created. PAGE.md:ANCHOR is one
# section of a page, and production.md@mariadb is that page with MariaDB. PAGE.md@bucket has its archive in S3.
# DOCS_CHECK_SITES='production stages' runs only the pages of these sites: see server_of.
# DOCS_CHECK_SECONDS=600 gives each block more time on a busy machine.
#
# Each host of the pages is a set of namespaces, which end with this script. It has its own network,
# on a bridge without other connections. Its root is an overlay on a shared Debian. dpkg installs
# the real package of kingbus. The MySQL 9.7 servers and clients are real, too, from the cache of
# test/kit/mysqltest. c1 has a clone of this repository in ~/kingbus. production.md runs on new
# hosts with MySQL 8.4, on others with MariaDB 11.8, and once more with MySQL and a bucket that needs keys.
# The runbooks and the pages of the part "Operate" run on those with MySQL, and need only that
# page. stages.md gets new hosts for the other pages about backups, and for disaster recovery. The loss of
# all machines has its own hosts for each server, which production.md sets up first. So has large-databases.md,
# which needs loop devices, and a kernel with btrfs.
# Four programs are replaced:
#
#   systemctl    runs ExecStart with the unit's User and EnvironmentFile, and restarts it as Restart says. It runs
#                no ExecStop, and fires no timer. Of all dependencies, it knows only that of the comparison
#   journalctl   shows the output of the service
#   scp          copies into or from the root of another host
#   ssh          runs a command in the namespaces of another host
#
# The first line of a block of sh or sql names its hosts: "# on k1 k2" or "-- on r1". The block runs
# on one host after the other. SQL is sent to the MySQL server of the host. Each host must print the
# next block of text. In this block, … stands for any text within a line, or, on a line of its own,
# for any lines. Several blanks are equal to one. After "text until", the commands are repeated
# until they print the text. After "text fails", they must end with an error. On the production page, a
# section "### With MySQL" or "### With MariaDB" runs only with that server.
#
# test/docs/passwords.sh supplies the passwords for which the commands ask.
#
# The line <!-- check NAME --> runs the section "## NAME" of the file with the page's name in
# test/docs/steps. These steps serve only the check: they create data, cause failures and compare results.
# Among them, <!-- play PAGE.md:ANCHOR --> runs a section to which the page sends its reader.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

say() { printf '== %s\n' "$*"; }
fail() { printf 'docs-check: %s\n' "$*" >&2; exit 1; }
# wants TEXT: succeeds if the site "tasks" will run a page whose name contains TEXT.
wants() { [[ $(pages_of tasks) == *"$1"* ]]; }
. packaging/debian.sh
. test/docs/application.sh
. test/docs/bucket.sh
. test/docs/cdc.sh
. test/docs/disaster.sh
. test/docs/kubernetes.sh
. test/docs/outage.sh
. test/docs/passwords.sh
. test/docs/production.sh
. test/docs/servers.sh
. test/docs/snapshots.sh
. test/docs/stages.sh

# Each page needs what the pages before it have created.
pages="install.md:run-in-a-container kubernetes.md install.md:debian-package install.md:from-a-clone
	install.md:run-one-node install.md:several-nodes-on-one-machine install.md:set-up-a-cluster-by-hand
	replicas.md:create-accounts replicas.md:copy-the-data replicas.md:follow-kingbus replicas.md:back-to-the-source
	archive.md:retention-on-the-nodes archive.md:a-full-disk archive.md:slots
	own-backups.md:make-a-dump own-backups.md:replay-files-with-mysqlbinlog
	archive.md:add-an-archive archive.md:remove-old-files own-backups.md:restore-a-server search.md:find-a-position
	install.md:turn-on-semi-sync-by-hand guarantees.md:strict-semi-sync
	source.md:managed-services-after-a-failover source.md:copy-the-data-of-a-managed-service
	security.md:rotate-certificates-and-secrets install.md:add-managed-servers-by-hand upgrade.md:upgrade-mysql
	find-source.md:open-the-port-later stages.md:migrate-from-orchestrator-or-mha cdc.md:forward-reads
	cdc.md:steps-for-all-tools cdc.md:debezium cdc.md:flink-cdc cdc.md:canal cdc.md:maxwell cdc.md:libraries
	failover.md:by-hand
	stages.md:the-four-stages own-backups.md:store-your-own-copy own-backups.md:rehearse-a-restore
	own-backups.md:bring-back-a-dropped-table disaster-recovery.md:all-nodes-are-lost
	disaster-recovery.md:from-a-dump security.md:backups-of-encrypted-tablespaces
	production.md find-source.md:ask-with-a-load-balancer monitoring.md restart.md failover.md:automatic-failover
	upgrade.md:upgrade-kingbus add-machine.md:replace-only-a-node outage/source-lost.md undo.md outage/wrong-delete.md
	restore.md backup.md outage/majority-lost.md outage/commits-hang.md
	production.md@bucket outage/wrong-delete.md@bucket backup.md@bucket
	production.md@mariadb disaster-recovery.md:from-a-dump-of-mariadb
	disaster-recovery.md:all-servers-are-lost-too disaster-recovery.md:all-servers-are-lost-too@mariadb
	large-databases.md"
pages=${DOCS_CHECK_PAGES:-$(echo $pages)}

# A site is a set of hosts with one kind of server.
declare -A server_of=([tasks]=mysql-9.7 [stages]=mysql-8.4 [production]=mysql-8.4 [mariadb]=mariadb-11.8
	[bucket]=mysql-8.4 [disaster]=mysql-8.4 [disaster-mariadb]=mariadb-11.8 [snapshots]=mysql-8.4)

# site_of PAGE prints the site on which it runs.
site_of() {
	case $1 in
	*:all-servers-are-lost-too) echo disaster ;;
	*:all-servers-are-lost-too@mariadb) echo disaster-mariadb ;;
	*[@-]mariadb) echo mariadb ;;
	*@bucket) echo bucket ;;
	production.md | monitoring.md | restart.md | undo.md | restore.md | backup.md | outage/*) echo production ;;
	*:ask-with-a-load-balancer | *:automatic-failover | *:upgrade-kingbus | add-machine.md:*) echo production ;;
	*:the-four-stages | disaster-recovery.md:* | *:backups-of-encrypted-tablespaces) echo stages ;;
	own-backups.md:store* | own-backups.md:rehearse* | own-backups.md:bring*) echo stages ;;
	large-databases.md) echo snapshots ;;
	*) echo tasks ;;
	esac
}

# pages_of SITE prints the pages that run there.
pages_of() {
	local name
	[[ " ${DOCS_CHECK_SITES:-$1} " == *" $1 "* ]] || return 0
	for name in $pages; do
		[ "$(site_of "$name")" = "$1" ] || continue
		# These sites need the production page without its drills.
		[[ $1 != @(disaster*|snapshots) ]] || printf 'production.md:%s\n' set-up prepare-the-servers connect-clients back-up check
		echo "${name%@*}"
	done
}

# docs/upgrade.md upgrades from the first version to the second. Both packages have the same binary.
old_version=0.10.0
new_version=$(sed -n 's/^var version = "\(.*\)"$/\1/p' cmd/kingbus/version.go)

if [ "${1:-}" != inside ]; then
	[ -z "${DOCS_CHECK_LOG:-}" ] || : >"$DOCS_CHECK_LOG"
	debian=${1:-/var/tmp/kingbus-debian}
	debian "$debian" btrfs-progs
	rm -f bin/kingbus_*.deb
	for version in "$old_version" "$new_version"; do
		[[ $version == "$new_version" || $(pages_of production) == *upgrade.md* ]] || continue
		out=$(make --no-print-directory deb DEB_VERSION=$version 2>&1) || fail "make deb: $out"
	done
	if wants container || wants kubernetes; then
		# c1 builds the image, too. It must find the packages in Go's cache, or it exceeds its time.
		out=$(make --no-print-directory image 2>&1) || fail "make image: $out"
	fi
	if wants kubernetes; then
		fetch_kubernetes
	fi
	if wants cdc; then
		test/cdc/build.sh bin/cdc
		modules
	fi
	[ -z "$(pages_of bucket)" ] || fetch_versitygw
	for site in tasks stages production bucket mariadb disaster disaster-mariadb snapshots; do
		[ -n "$(pages_of $site)" ] || continue
		fetch_server "${server_of[$site]}"
		# The first process of the new PID namespace: with it, everything that was started ends.
		unshare --mount --net --pid --fork --kill-child --mount-proc "$0" inside "$debian" $site
	done
	exit
fi
debian=$2 site=$3 server=${server_of[$3]}
mysql=$(cached_server "$server")/root
package=$PWD/bin
tools=$PWD/bin/cdc

# The hosts, each with the last part of its address.
case $site in
tasks) hosts="db1:1 k1:11 k2:12 k3:13 r1:21 r2:22 r3:23 c1:31" archive_hosts="k1 k2 k3 r3" ;;
stages) hosts="db1:1 k1:11 k2:12 k3:13 r1:21 r3:23 b1:41" archive_hosts="db1 k1 k2 k3 r3 b1" ;;
bucket) hosts="db1:1 r1:21 k3:13 r3:23 c1:31 s3:51" archive_hosts='' ;;
*) hosts="db1:1 r1:21 k3:13 r3:23 c1:31" archive_hosts="db1 r1 k3 r3" ;;
esac
names() { for h in $hosts; do echo "${h%:*}"; done; }

# on HOST COMMAND…: runs a command there, as root after a login. No host has a cloud's metadata service.
on() {
	local host=$1
	shift
	ip netns exec "$host" unshare --uts sh -c 'hostname "$1" && shift && exec "$@"' sh "$host" \
		chroot "/mnt/$host" env --chdir=/root -i HOME=/root TERM=dumb LANG=C.UTF-8 AWS_EC2_METADATA_DISABLED=true \
		PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

# put HOST FILE [MODE]: writes the standard input into a file there.
put() { mkdir -p "$(dirname "/mnt/$1$2")"; cat >"/mnt/$1$2"; chmod "${3:-644}" "/mnt/$1$2"; }

systemctl() {
	cat <<'END'
#!/bin/bash
# What the pages need of systemd.
verb='' unit='' now='' properties='' units=()
mkdir -p /run/units
unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY # a service must not inherit the login of the caller
for arg; do
	case $arg in
	--now) now=--now ;;
	--property=*,* | --property=ConditionResult) properties=1 ;;
	-* | MainPID) ;;
	*'*'*) for file in /run/units/${arg%.service}.pid; do [ ! -e "$file" ] || units+=("$(basename "$file" .pid)"); done ;;
	*) if [ -z "$verb" ]; then verb=$arg; else units+=("${arg%.service}"); fi ;;
	esac
done
if [ ${#units[@]} -gt 1 ]; then
	for unit in "${units[@]}"; do "$0" "$verb" $now "$unit" || exit; done
	exit
fi
unit=${units[0]:-}
[[ $unit != mysql || ! -e /usr/lib/systemd/system/mariadb.service ]] || unit=mariadb # an alias
instance=${unit#*@} state=/run/units/$unit log=/var/log/$unit.journal
for folder in /usr/lib /usr/local/lib; do
	[ ! -e "$folder/systemd/system/${unit%"$instance"}.service" ] || file=$folder/systemd/system/${unit%"$instance"}.service
	[ ! -e "$folder/systemd/system/$unit.service" ] || file=$folder/systemd/system/$unit.service
	[[ $unit != *.timer || ! -e $folder/systemd/system/$unit ]] || file=$folder/systemd/system/$unit
done
value() { sed -n "s/%i/$instance/g; s/^$1=//p" "$file" | tail -1; }
pid() { cat "$state.pid" 2>/dev/null; }
active() { [ -e "$state.pid" ]; }
environment() {
	local settings
	settings=$(value EnvironmentFile)
	set -a
	[[ -z $settings || $settings == -* && ! -e ${settings#-} ]] || . "${settings#-}"
	set +a
}
supervise() {
	while :; do
		user=$(value User) folder=$(value StateDirectory)
		[ -z "$folder" ] || install -d -o "$user" -g "$user" -m "$(value StateDirectoryMode)" "/var/lib/$folder"
		(environment; umask "$(value UMask)" && exec env MYSQLD_PARENT_PID=$$ setpriv --reuid "$user" --regid "$user" --init-groups --no-new-privs $(value ExecStart)) &
		child=$!
		echo "$child" >"$state.pid"
		wait "$child"
		code=$?
		echo "$unit.service: ended with $code"
		[ ! -e "$state.stop" ] && [ $code != 0 ] && [[ " $(value RestartPreventExitStatus) " != *" $code "* ]] || break
		sleep "$(value RestartSec)"
		[ ! -e "$state.stop" ] || break
	done
	echo "$code" >"$state.code"
	rm -f "$state.pid"
}
oneshot() (
	[ -n "$(value ExecStart)" ] || exit 0
	groups=$(sed -n 's/^SupplementaryGroups=/,/p' "/etc/systemd/system/$unit.service.d"/*.conf 2>/dev/null)
	input=$(value StandardInput) mask=$(value UMask)
	input=${input#file:}
	environment
	umask "${mask:-022}"
	cd /
	sed -n 's/^ExecStart=//p' "$file" | while read -r command; do
		setpriv --reuid "$(value User)" --regid "$(value User)" --groups "$(value User)$groups" --no-new-privs \
			env -u HOME sh -c "exec $command" <"${input:-/dev/null}" || exit
	done
)
show() {
	local run=inactive boot=disabled
	[ -n "${file:-}" ] || { printf 'LoadState=not-found\nActiveState=inactive\n'; return; }
	! active && [ ! -e "$state.waiting" ] || run=active
	[ ! -e "$state.enabled" ] || boot=enabled
	printf '%s\n' "Id=$(basename "$file")" LoadState=loaded ActiveState=$run UnitFileState=$boot "User=$(value User)" \
		"ExecStart={ argv[]=$(value ExecStart) ; ignore_errors=no }" ConditionResult=yes
}
start() {
	active && return
	[ -n "${file:-}" ] || { echo "Unit $unit.service not found." >&2; exit 5; }
	[[ $unit != *.timer && $(value RemainAfterExit) != yes ]] || { touch "$state.waiting"; return; }
	if [ "$(value Type)" = oneshot ]; then
		oneshot >>"$log" 2>&1
		code=$?
		[[ $unit != kingbus-backup || ! -e /run/units/kingbus-compare.enabled ]] ||
			setsid --fork "$0" start kingbus-compare >/dev/null 2>&1 </dev/null
		[ $code = 0 ] || tail "$log" >&2
		exit $code
	fi
	rm -f "$state.stop" "$state.code"
	setsid "$0" supervise "$unit" >>"$log" 2>&1 </dev/null &
	for _ in $(seq 600); do # a MySQL tells systemd when it is ready
		[ -e "$state.code" ] && { echo "Job for $unit.service failed." >&2; exit 1; }
		active && { [[ $unit != @(mysql|mariadb) ]] || mysqladmin ping >/dev/null 2>&1; } && return
		sleep 0.1
	done
	exit 1
}
stop() {
	touch "$state.stop"
	active && kill "$(pid)"
	while active; do sleep 0.05; done
}
case $verb in
supervise) supervise ;;
start) start ;;
stop) stop ;;
restart) stop; start ;;
try-restart) ! active || { stop; start; } ;;
enable) touch "$state.enabled"; [ -z "$now" ] || start ;;
disable) rm -f "$state.enabled"; [ -z "$now" ] || stop ;;
is-enabled) [ -e "$state.enabled" ] && echo enabled ;;
is-active) if active; then echo active; elif [ "$(cat "$state.code" 2>/dev/null || echo 0)" = 0 ]; then echo inactive; exit 3; else echo failed; exit 3; fi ;;
daemon-reload | show-environment | reset-failed) ;;
show) if [ -n "$properties" ]; then show; else pid; fi ;;
cat) cat "${file:-$unit.service}" ;;
kill) kill -KILL "$(pid)" ;;
*) echo "not supported by this systemctl: $verb" >&2; exit 1 ;;
esac
END
}

host() { # name, last part of the address
	local name=$1 root=/mnt/$1 below=$debian
	[ "$name" != c1 ] || below=/
	mkdir -p "/mnt/over/$name"/{up,work} "$root"
	mount -t overlay "$name" -o "lowerdir=$below,upperdir=/mnt/over/$name/up,workdir=/mnt/over/$name/work" "$root"
	mount --rbind /dev "$root/dev"
	mount -t proc proc "$root/proc"
	cat /proc/sys/kernel/random/uuid >"/mnt/over/$name/boot_id" # kingbus tells machines apart by it
	mount --bind "/mnt/over/$name/boot_id" "$root/proc/sys/kernel/random/boot_id"
	ip netns add "$name"
	ip link add "$name" type veth peer name eth0 netns "$name"
	ip link set "$name" master switch up
	ip -n "$name" link set lo up
	ip -n "$name" address add "10.77.0.$2/24" dev eth0
	ip -n "$name" link set eth0 up
	{ echo "127.0.0.1 localhost"; for h in $hosts; do echo "10.77.0.${h#*:} ${h%:*}"; done; } | put "$name" /etc/hosts
	echo "$name" | put "$name" /etc/hostname
	mkdir -p "$root/run/systemd/system" # as if systemd ran
	systemctl | put "$name" /usr/local/sbin/systemctl 755
	printf '#!/bin/bash\nwhile [ $# -gt 0 ]; do case $1 in -u) unit=$2; shift ;; -n) lines=$2; shift ;; esac; shift; done\nexec tail -n "${lines:-+1}" "/var/log/$unit.journal"\n' |
		put "$name" /usr/local/bin/journalctl 755
	put "$name" /usr/local/bin/scp 755 <<-'END'
		#!/bin/bash
		exec cp $(printf '%s\n' "$@" | sed -E 's|:$|:/root/|; s|^([a-z0-9]+):|/srv/hosts/\1|')
	END
	put "$name" /usr/local/bin/ssh 755 <<-'END'
		#!/bin/bash
		host=$1
		shift
		exec nsenter --target "$(cat "/srv/hosts/$host/run/host.pid")" --mount --net --uts --root --wd bash -lc "$*"
	END
}

# accept_ssh HOST starts the process whose namespaces ssh enters. It sees no later mount.
accept_ssh() { (on "$1" sh -c 'echo $$ >/run/host.pid; exec sleep infinity' &); }

world() {
	mount --make-rprivate /
	mount -t tmpfs docs-check /run
	mount -t tmpfs docs-check /mnt
	ip link set lo up
	ip link add switch type bridge
	ip link set switch up
	for h in $hosts; do host "${h%:*}" "${h#*:}"; done
	for name in $(names); do
		mkdir -p "/mnt/$name/srv/hosts"
		mount --bind /mnt "/mnt/$name/srv/hosts"
		for other in $(names); do mount --bind "/mnt/$other" "/mnt/$name/srv/hosts/$other"; done
	done
	mkdir -m 777 /mnt/archive # an NFS directory of the nodes
	for name in $archive_hosts; do
		mkdir -p "/mnt/$name/srv/archive"
		mount --bind /mnt/archive "/mnt/$name/srv/archive"
	done
	case $site in
	tasks) tasks_world ;;
	stages) stages_world ;;
	bucket) bucket_world ;;
	disaster*) disaster_world ;;
	snapshots) snapshots_world ;;
	*) production_world ;;
	esac
}

tasks_world() {
	for name in db1 r1 r2 r3 c1; do mysql_on "$name"; done
	printf '[mysqld]\nserver_id = 1\ngtid_mode = ON\nenforce_gtid_consistency = ON\n' | put db1 /etc/mysql/conf.d/gtid.cnf
	initialize db1 r1 r2 r3 c1
	on c1 chown -R mysql: /var/lib/mysql # its user may have another number
	for name in db1 r1 r2 c1; do on "$name" systemctl start mysql & done
	wait
	for name in k1 k2 k3; do cp "$package/kingbus_$new_version"_*.deb "/mnt/$name/root/"; done
	cdc_host
	ln -sfn "$PWD" /mnt/c1/root/kingbus
}

# run KIND HOST TEXT: runs a block of commands.
run() {
	local typed=''
	[[ $site != stages && ${page:-} != docs/disaster-recovery.md ]] || typed=$(answers "$3")
	case $1:$typed in
	sh:?*) run sh "$2" "$(at_terminal "$2" "$3" "$typed")" ;;
	sh:*) timeout "${DOCS_CHECK_SECONDS:-120}" bash -c "$(declare -f on); on \"\$@\"" sh "$2" bash -lec "$(answering "$3")" ;;
	sql:*) timeout "${DOCS_CHECK_SECONDS:-120}" bash -c "$(declare -f on); on \"\$@\"" sh "$2" mysql $([ "$server" != mysql-9.7 ] || echo --commands) --table <<<"$3" ;;
	esac 2>&1 </dev/null
}

# same WANT GOT: succeeds if the output is what the page says.
same() {
	local -a want got
	local i=0 j=0 skip='' pattern
	mapfile -t want < <(sed 's/[ \t]\+/ /g; s/^ //; s/ $//' <<<"$1")
	mapfile -t got < <(sed 's/[ \t]\+/ /g; s/^ //; s/ $//' <<<"$2")
	while [ $i -lt ${#want[@]} ]; do
		if [ "${want[i]}" = … ]; then
			skip=1 i=$((i + 1))
			continue
		fi
		pattern=$(printf '%s' "${want[i]}" | sed 's/[][\\*?]/\\&/g; s/…/*/g')
		while :; do
			[ $j -lt ${#got[@]} ] || return 1
			# shellcheck disable=SC2053 # it is a pattern
			[[ ${got[j]} == $pattern ]] && break
			[ -n "$skip" ] || return 1
			j=$((j + 1))
		done
		i=$((i + 1)) j=$((j + 1)) skip=''
	done
	[ -n "$skip" ] || [ $j = ${#got[@]} ]
}

# judge HOW WANT CODE GOT: succeeds if the block did what the page says.
judge() {
	case $1 in
	'' | until) [ "$3" = 0 ] || return 1 ;;
	fails) [ "$3" != 0 ] || return 1 ;;
	*) fail "$page:$line: there is no \"text $1\"" ;;
	esac
	[ -z "$2" ] || same "$2" "$4"
}

# perform HOW WANT: runs the last block of commands, if it has not run yet, and checks the result.
perform() {
	local host got code wrong deadline=$((SECONDS + 180)) all
	[ -n "$kind" ] || return 0
	while :; do
		all='' wrong=''
		for host in $where; do
			code=0
			got=$(run "$kind" "$host" "$commands") || code=$?
			all+="--- $page:$line, $kind on $host, at $SECONDS s: $(head -1 <<<"$commands")"$'\n'$got$'\n'
			judge "$1" "$2" "$code" "$got" || { wrong=$host; break; }
		done
		[ -n "$wrong" ] && [ "$1" = until ] && [ $SECONDS -lt $deadline ] || break
		sleep 0.5
	done
	printf '%s' "$all" >>/mnt/log
	if [ -n "$wrong" ]; then
		[ -z "$2" ] || printf 'wanted:\n%s\n\n' "$2" >&2
		printf 'got, with exit code %d:\n%s\n' "$code" "$got" >&2
		fail "$page:$line, $kind on $wrong: the result differs from the page"
	fi
	blocks=$((blocks + 1))
	kind=''
}

before_section() {
	case $page in
	docs/kubernetes.md) kubernetes_heading "$1" ;;
	docs/production.md) drills_heading "$1" ;;
	esac
}

# anchor HEADING prints the anchor of a line like "## Managed servers".
anchor() {
	local text=${1#'## '}
	text=${text,,}
	echo "${text// /-}"
}

# play FILE [ANCHOR]: runs a page, or one section. A block in a list is indented; its lines lose that
# indentation.
play() {
	local text='' state='' n=0 how='' indent='' want='' only=${2:-} section='' before=$blocks skip=''
	local page=$1 kind='' where='' commands='' line=0
	while IFS= read -r text || [ -n "$text" ]; do
		n=$((n + 1))
		[[ -n $state || $text != '## '* ]] || section=$(anchor "$text")
		[[ -z $only || $section == "$only" ]] || continue
		if [[ $page == docs/production.md && $text == '##'* ]]; then
			skip=''
			[[ $text != '### With M'* || ${text,,} == "### with ${server%-*}" ]] || skip=1
		fi
		[ -z "$skip" ] || continue
		[ -n "$state" ] || indent=${text%%[! ]*}
		text=${text#"$indent"}
		case $state:$text in
		:'```sh' | :'```sql') perform '' ''; kind=${text#'```'} state=first line=$n commands='' ;;
		:'```text'*) how=${text#'```text'} how=${how# } state=text want='' ;;
		:'```'*) state=other ;;
		:'## '*) perform '' ''; before_section "$text" ;;
		:'<!-- check '*) perform '' ''; text=${text#'<!-- check '}; play "test/docs/steps/${page#docs/}" "${text% -->}" ;;
		:'<!-- play '*) perform '' ''; text=${text#'<!-- play '} text=${text% -->}; play "docs/${text%:*}" "${text#*:}" ;;
		first:'# on '* | first:'-- on '*) where=${text#*on } state=commands ;;
		first:*) fail "$page:$n: the first line of a block of commands says on which hosts: # on k1 k2" ;;
		commands:'```' | other:'```') state='' ;;
		commands:*) commands+=$text$'\n' ;;
		text:'```') perform "$how" "${want%$'\n'}"; state='' ;;
		text:*) want+=$text$'\n' ;;
		esac
	done <"/mnt/pages/$page"
	perform '' ''
	[ -z "$state" ] || fail "$page: the last block is not closed"
	[ $blocks -gt $before ] || fail "$page${only:+:$only} has no commands"
}

world
say "the hosts are up (${SECONDS}s)"
if [ -n "${DOCS_CHECK_LOG:-}" ]; then trap 'cat /mnt/log >>"$DOCS_CHECK_LOG"' EXIT; fi
blocks=0
mkdir /mnt/pages
cp -r --parents docs test/docs/steps /mnt/pages # the originals may change meanwhile
for name in $(pages_of "$site"); do
	say "$name (${SECONDS}s)"
	IFS=: read -r name section <<<"$name"
	page=docs/$name
	[ "$name" != kubernetes.md ] || kubernetes
	before_page "$name${section:+:$section}"
	play "$page" "$section"
	after_page "$name${section:+:$section}"
	[ "$name" != kubernetes.md ] || stop_kubernetes
done
say "all $blocks blocks do what the pages say, in $SECONDS s"
