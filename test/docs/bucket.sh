# shellcheck shell=bash
# For check.sh: the hosts of production.md with a bucket in place of the NFS share. The host s3 runs versitygw, which
# refuses each request without its key. The login is written only into the environment file of db1, and into the shell
# of r3, which has no node. So kingbus must bring it to the other nodes, to the timers and to root's commands.

bucket_endpoint=http://s3:9000
bucket_archive="s3://backups/kingbus?endpoint=$bucket_endpoint"
bucket_key=kingbus bucket_secret=bucket-secret

fetch_versitygw() {
	[ -z "$(cached_server versitygw)" ] || return 0
	say "versitygw into the cache"
	KINGBUS_TEST_TIER=all go test -count=1 -run '^TestVersityGW$' ./internal/storage/archive/store/s3
	[ -n "$(cached_server versitygw)" ] || fail "no versitygw in the cache"
}

# bucket_replies STATUS LOGIN 'METHOD PATH' succeeds if the request gets that status. LOGIN is KEY:SECRET, or empty.
bucket_replies() {
	local status signature=()
	[ -z "$2" ] ||
		signature=(--user "$2" --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD)
	status=$(on r3 curl --silent --output /dev/null --write-out '%{http_code}' "${signature[@]}" \
		--request "${3% *}" --data '' "$bucket_endpoint/${3#* }")
	[ "$status" = "$1" ] || { echo "$3 with the login '$2' gets $status, want $1" >&2; return 1; }
}

bucket_world() {
	production_world
	install "$(cached_server versitygw)/versitygw" /mnt/s3/usr/local/bin/
	mkdir /mnt/s3/srv/{objects,metadata} # before Linux 6.6, a tmpfs cannot keep the metadata in extended attributes
	(on s3 versitygw --quiet --access $bucket_key --secret $bucket_secret --port :9000 \
		posix --sidecar /srv/metadata /srv/objects >>/mnt/log 2>&1 &)
	page=docs/archive.md await 'the S3 server does not start' bucket_replies 200 $bucket_key:$bucket_secret 'GET '
	bucket_replies 200 $bucket_key:$bucket_secret 'PUT backups' || fail 'cannot create the bucket'
}

# use_bucket changes the commands of production.md as its paragraphs about a bucket say.
use_bucket() {
	local login="AWS_ACCESS_KEY_ID=$bucket_key AWS_SECRET_ACCESS_KEY=$bucket_secret"
	sed -i -e "s|file:///srv/archive|'$bucket_archive'|" \
		-e "/^kingbus init /i (umask 077; printf '%s\\\\n' $login >/etc/kingbus/environment)" \
		-e "/^export KINGBUS_ARCHIVE=/a export $login" /mnt/pages/docs/production.md
}

# check_bucket proves that the commands of the page could not have worked without the login.
check_bucket() {
	local object request out
	object=$(find /mnt/s3/srv/objects -type f -path '*/kingbus/backups/*' -printf '%P' -quit)
	[ -n "$object" ] || fail 'the bucket has no backup'
	for request in 'GET backups' "GET $object" 'PUT backups/probe'; do
		bucket_replies 403 '' "$request" || fail 'the bucket allows anonymous access'
		bucket_replies 403 $bucket_key:wrong "$request" || fail 'the bucket accepts a wrong secret'
		bucket_replies 200 $bucket_key:$bucket_secret "$request" || fail 'the bucket refuses its key'
	done
	if out=$(on r3 kingbus backup list --archive "$bucket_archive" --archive-identity-file archive.key 2>&1); then
		fail "r3 reads the archive without a login: $out"
	fi
	[[ $out == *'no login was found'* ]] || fail "kingbus does not say that r3 lacks the login: $out"
	say 'the bucket refuses to list, read and write without its key'
}
