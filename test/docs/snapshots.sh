# For check.sh: the hosts of large-databases.md. They are those of production.md, but r1 and r3 have /var/lib on
# btrfs. The application of that page keeps writing, so each snapshot is of a busy replica.

# btrfs_on HOST moves its /var/lib to a btrfs on a loop device, which goes away with the namespaces.
btrfs_on() {
	local root=/mnt/$1
	truncate -s 4G "$root/disk"
	on "$1" mkfs.btrfs --quiet /disk >>/mnt/log
	mount -o loop "$root/disk" "$root/mnt" || fail "cannot mount a btrfs on a loop device"
	cp -a "$root/var/lib/." "$root/mnt"
	mount --move "$root/mnt" "$root/var/lib"
}

snapshots_world() {
	btrfs_on r1
	btrfs_on r3
	on r1 btrfs --quiet subvolume create /var/lib/mysql
	production_world
	on r3 sh -c 'dpkg --install kingbus_*.deb' >>/mnt/log
	accept_ssh r3
}

# after_snapshots: both replicas, of which r3 began with a snapshot, have each confirmed commit once.
after_snapshots() {
	stop_application
	after_outage
	await 'r3 differs from db1' has_payments_of_source r3
	say "the replica from a snapshot has all $(wc -l <$ledger) confirmed commits"
}

has_payments_of_source() { diff <(ask db1 "$payments") <(ask "$1" "$payments"); }
