# For site.sh: the hosts, and what can happen to them. These functions run inside of a site.

address=([db1]=1 [r1]=2 [k3]=3 [app]=4 [db2]=5 [control]=100)

# start_site DEB [HOST…]
start_site() {
	local name
	[ $# -gt 1 ] || set -- "$1" db1 r1 k3 app
	network
	mount -o remount,size=40G /mnt
	ip link set lo up
	ip link set switch address 02:00:00:00:00:64 # otherwise it changes with the hosts
	ip address add "10.77.0.${address[control]}/24" dev switch
	echo 127.0.0.1 localhost >/mnt/hosts
	for name in "${!address[@]}"; do echo "10.77.0.${address[$name]} $name"; done >>/mnt/hosts
	mount --bind /mnt/hosts /etc/hosts
	mkdir /mnt/ssh "$packages"
	ssh-keygen -q -t ed25519 -N '' -f /mnt/ssh/key
	printf '%s\n' 'IdentityFile /etc/ssh/key' 'IdentityAgent none' 'StrictHostKeyChecking no' 'LogLevel ERROR' \
		'UserKnownHostsFile /dev/null' 'KexAlgorithms curve25519-sha256' 'ServerAliveInterval 10' >/mnt/ssh/ssh_config
	mount --bind /mnt/ssh /etc/ssh
	cp "$1" "$packages/kingbus.deb"
	cp "$images/$server/var/cache/apt/archives/$server"-server_*.deb "$packages/server.deb"
	index_packages
	new_machine "${@:2}"
}

# The only source of apt has the package of the server.
index_packages() {
	local file=$packages/server.deb
	{
		dpkg-deb --field "$file"
		printf 'Filename: ./server.deb\nSize: %d\nSHA256: %.64s\n' "$(stat -c %s "$file")" "$(sha256sum "$file")"
	} >"$packages/Packages"
}

# publish_update raises the version of the server's package, so that an upgrade installs it.
publish_update() {
	dpkg-deb --raw-extract "$packages/server.deb" /mnt/update
	sed -i '/^Version:/s/$/+1/' /mnt/update/DEBIAN/control
	dpkg-deb -Znone --build /mnt/update "$packages/server.deb" >/dev/null
	rm -r /mnt/update
	index_packages
}

# new_machine HOST… boots newly installed machines. Earlier ones with these names are lost.
new_machine() {
	local name debian
	for name; do
		if [ -d "/mnt/$name" ]; then
			cut_power "$name"
			ip link delete "$name"
			ip netns delete "$name"
			umount --lazy "/mnt/$name"
			rm -r "/mnt/over/$name" "/mnt/$name.pid"
		fi
		debian=$images/base
		[[ $name != @(db1|r1|db2) ]] || debian=$images/$server
		create "$name"
		configure "$name"
	done
	power_on "$@"
	for name; do on "$name" apt-get -qq update; done
}

configure() {
	local name=$1 root=/mnt/$1
	sed -i "s/.* $name\$/127.0.1.1 $name/" "$root/etc/hosts" # as Debian's installer does
	systemd-id128 new >"$root/etc/machine-id"
	cp /mnt/ssh/{key,ssh_config} "$root/etc/ssh"
	put "$name" /root/.ssh/authorized_keys </mnt/ssh/key.pub
	put "$name" /etc/apt/sources.list <<<'deb [trusted=yes] file:/packages ./'
	rm -rf "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/*.bin
	put "$name" /etc/systemd/system/networking.service <<-END
		[Unit]
		Description=The network, which ends during a shutdown
		Wants=network.target
		Before=network.target network-online.target
		[Service]
		Type=oneshot
		RemainAfterExit=yes
		ExecStart=ip link set eth0 up
		ExecStop=ip link set eth0 down
		[Install]
		WantedBy=multi-user.target
	END
	on "$name" systemctl --quiet enable networking
	[ "$name" = app ] || rm "$root/etc/systemd/system/multi-user.target.wants/haproxy.service"
	if [ -d "$root/var/lib/mysql" ]; then # an overlay cannot rename the directories of its image
		rm -r "$root/var/lib/mysql"
		cp -a "$debian/var/lib/mysql" "$root/var/lib"
	fi
}

# supervise HOST runs a machine, also after its reboots.
supervise() {
	until (nspawn "$1"); do [ $? = 133 ] || break; done
}

is_up() { init_of "$1" >/dev/null && on "$1" systemctl --quiet is-active multi-user.target; }
is_off() { flock --nonblock "/mnt/$1.power" true; }

power_on() {
	local name
	for name; do
		ip link set "$name" up
		setsid --fork flock --nonblock --close "/mnt/$name.power" "$self" inside "$site" supervise "$name" \
			</dev/null &>/dev/null
	done
	for name; do await is_up "$name"; done
}

# shut_down HOST… stops the machines at the same time. SIGRTMIN+4 is `systemctl poweroff`.
shut_down() {
	local name
	for name; do kill -RTMIN+4 "$(init_of "$name")"; done
	for name; do await is_off "$name"; done
}

# cut_power HOST… ends the machines without another packet, and they forget their connections. Their disks keep even
# what was not synced.
cut_power() {
	local name
	for name; do ip link set "$name" down; done
	for name; do is_off "$name" || kill -KILL "$(init_of "$name")"; done
	for name; do
		await is_off "$name"
		ip link delete "$name"
		ip netns delete "$name"
		plug "$name"
	done
}

reboot_machine() {
	local init
	init=$(init_of "$1")
	kill -RTMIN+5 "$init" # systemctl reboot
	await test ! -e "/proc/$init"
	await is_up "$1"
}

# replace_binary FILE gives each running machine with kingbus another build, and restarts its node.
replace_binary() {
	local name
	for name in "${!address[@]}"; do
		if [ ! -e "/mnt/$name/usr/bin/kingbus" ] || is_off "$name"; then continue; fi
		install "$1" "/mnt/$name/usr/bin/kingbus"
		on "$name" systemctl try-restart kingbus
	done
}
