# For check.sh and test/site: machines that boot systemd in systemd-nspawn. The root of each one is
# /mnt/NAME, an overlay on $debian. They share /srv/archive and a bridge without other connections.

declare -A address=([db1]=1 [r1]=2 [m1]=3 [k1]=11 [k2]=12 [k3]=13) container=()

# new_cgroup creates a cgroup below that of this process, and prints its directory.
new_cgroup() {
	local cgroups
	cgroups=$(findmnt --types cgroup2 --first-only --noheadings --output TARGET) || fail "mount cgroup2"
	mktemp -d "$cgroups$(sed -n 's/^0:://p' /proc/self/cgroup)/kingbus-check.XXXX"
}

network() {
	mount -t tmpfs check /run
	mount -t tmpfs check /mnt
	umount --recursive /sys/fs/cgroup # only in this namespace, which then sees only its own cgroup
	mount -t cgroup2 check /sys/fs/cgroup
	mkdir /mnt/archive
	ip link add switch up type bridge
}

# plug NAME gives a machine a new network stack. Its link to the switch is down.
plug() {
	local name=$1
	ip netns add "$name"
	# A machine that replaces another one must never answer with a second MAC address, which its peers would cache.
	ip link add "$name" type veth peer name eth0 address "$(printf 02:00:00:00:00:%02x "${address[$name]}")" netns "$name"
	ip link set "$name" master switch
	ip -n "$name" address add "10.77.0.${address[$name]}/24" dev eth0
	ip -n "$name" link set eth0 up
	ip -n "$name" link set lo up
}

create() {
	local name=$1 other
	mkdir -p "/mnt/over/$name"/{up,work} "/mnt/$name"
	mount -t overlay "$name" -o "lowerdir=$debian,upperdir=/mnt/over/$name/up,workdir=/mnt/over/$name/work" "/mnt/$name"
	plug "$name"
	ip link set "$name" up
	{
		echo 127.0.0.1 localhost
		for other in "${!address[@]}"; do echo "10.77.0.${address[$other]} $other"; done
	} | put "$name" /etc/hosts
	put "$name" /etc/hostname <<<"$name"
	put "$name" /etc/resolv.conf </dev/null
	printf '%032d\n' "${address[$name]}" | put "$name" /etc/machine-id
	rm -f "/mnt/$name"/etc/systemd/system/timers.target.wants/*
}

# nspawn NAME replaces the shell with a machine. Its exit code is 133 if the machine asks for a reboot.
nspawn() {
	echo 0 >"$(mktemp -d "/sys/fs/cgroup/$1.XXXX")/cgroup.procs"
	echo $BASHPID >"/mnt/$1.pid"
	# systemd-nspawn has a filter of its own. Older versions lack calls that a real machine has.
	exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=read-only --link-journal=no \
		--resolv-conf=off --timezone=off --directory="/mnt/$1" --network-namespace-path="/run/netns/$1" \
		--bind=/mnt/archive:/srv/archive --bind-ro="$packages:/packages" \
		--bind-ro="$(cached_server mysql-8.4)/root:/opt/client" --capability=CAP_IPC_LOCK,CAP_NET_ADMIN \
		--system-call-filter='@memlock landlock_create_ruleset landlock_add_rule landlock_restrict_self' \
		>>"/mnt/$1.console" 2>&1
}

init_of() { pgrep --parent "$(<"/mnt/$1.pid")" --exact systemd; }

boot() {
	local name=$1
	nspawn "$name" &
	container[$name]=$!
	await on "$name" test -S /run/systemd/private
	await on "$name" systemctl is-active multi-user.target
}

power_off() {
	kill "${container[$1]}" # systemd-nspawn then shuts the machine down in order
	wait "${container[$1]}"
	unset "container[$1]"
	rm "/mnt/$1.pid"
}

# on HOST COMMAND… runs a command as root. Before the boot, the command only gets the machine's files.
on() {
	local enter=(unshare --mount-proc --root="/mnt/$1") init
	if [ -e "/mnt/$1.pid" ]; then
		init=$(init_of "$1") || return
		enter=(nsenter --target "$init" --mount --uts --ipc --net --pid --root --wd)
	fi
	timeout --foreground "$patience" "${enter[@]}" env --chdir=/root -i HOME=/root LANG=C.UTF-8 \
		PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin "${@:2}"
}

# put HOST FILE [MODE] writes the standard input into a file.
put() { install -D -m "${3:-644}" /dev/stdin "/mnt/$1$2"; }

# drop_in HOST UNIT LINE… replaces this check's settings for a unit.
drop_in() {
	printf '%s\n' "${@:3}" | put "$1" "/etc/systemd/system/$2.d/check.conf"
	on "$1" systemctl daemon-reload
}

property() { on "$1" systemctl show --value --property "$3" "$2"; }
journal() { on "$1" journalctl --sync && on "$1" journalctl --no-pager --output cat --unit "${@:2}"; }
sql() { on "$1" mysql --batch --skip-column-names --execute "$2"; }

# await COMMAND… waits until the command succeeds.
await() {
	local deadline=$((SECONDS + patience)) out
	until out=$("$@" 2>&1); do
		[ $SECONDS -lt $deadline ] || fail "still after $patience s: $*: $out"
		sleep 1
	done
}

# prints PATTERN COMMAND… fails unless the command succeeds, and its whole output matches the pattern.
prints() {
	local out
	out=$("${@:2}" 2>&1) || fail "${*:2}: exit code $?: $out"
	# shellcheck disable=SC2053 # it is a pattern
	[[ $out == $1 ]] || fail "${*:2}: want $1, got: $out"
}

# lacks TEXT COMMAND… fails unless the command succeeds without printing the text.
lacks() {
	local out
	out=$("${@:2}" 2>&1) || fail "${*:2}: exit code $?: $out"
	[[ $out != *"$1"* ]] || fail "${*:2} prints $1: $out"
}

show_journals() {
	local name
	for name in "${!container[@]}"; do
		say "the journal of $name"
		on "$name" journalctl --no-pager --lines 25 || tail "/mnt/$name.console"
	done
}
