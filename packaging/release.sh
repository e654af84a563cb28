#!/usr/bin/env bash
# Writes the files of a release into bin/release, for `make release`: see docs/internals/release.md.
#
#	packaging/release.sh VERSION GOOS/GOARCH…
#
# Each platform gets a tree in the layout of the repository. The tree is the archive, and the input of
# the packages and the image. So all of them have the same binary.
set -euo pipefail
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/.."
fail() { printf 'release: %s\n' "$*" >&2; exit 1; }

version=$1
shift
[[ $version =~ ^[0-9]+(\.[0-9]+){2}(-[0-9A-Za-z.]+)?$ ]] || fail "VERSION=$version is not like 1.2.3 or 1.2.3-rc.1"
[ $# -gt 0 ] || fail "PLATFORMS is empty: name one, such as linux/amd64"
for platform; do
	[[ $platform =~ ^(linux|darwin)/(amd64|arm64)$ ]] || fail "PLATFORMS has $platform: use linux or darwin, with /amd64 or /arm64"
done
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)} || fail "this is no clone: set SOURCE_DATE_EPOCH"
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC GOAMD64=v1 GOARM64=v8.0 KINGBUS_NATIVE=$PWD/bin/kingbus
unset GZIP TAR_OPTIONS

rm -rf bin/release # a failed run must leave nothing to publish
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
out=$work/release
mkdir "$out"

# pack FILE DIRECTORY NAME… archives files of a directory, without the order, times, owners and umask of this machine.
pack() {
	tar --create --directory="$2" --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" \
		--owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX,a-s "${@:3}" | gzip --no-name >"$out/$1"
}

"$GO" build -o "$work/image" ./packaging/image
for platform; do
	echo "== $platform"
	os=${platform%/*} arch=${platform#*/}
	name=kingbus_${version}_${os}_$arch
	tree=$work/$name
	GOOS=$os GOARCH=$arch "$GO" build -trimpath -ldflags "$LDFLAGS" -o "$tree/bin/kingbus" ./cmd/kingbus
	GOOS=$os GOARCH=$arch packaging/licenses.sh >"$tree/LICENSES-THIRD-PARTY"
	cp --parents README.md CHANGELOG.md SECURITY.md ARCHITECTURE.md CONTRIBUTING.md LICENSE docs/*.{md,svg,png,json} \
		docs/*/*.md test/cdc/README.md test/e2e/failover/testdata/read-only.md \
		internal/admin/webhook/testdata/message.json "$tree"
	[ "$os" != linux ] || cp --parents monitoring/{alerts.yml,alertmanager.yml,dashboard.json} \
		packaging/{install.sh,{pre,post}{install,remove}.sh,kingbus*,backup.env,mysql/*} "$tree"
	pack "$name.tar.gz" "$work" "$name"
	[ "$os" = linux ] || continue

	cp --parents packaging/{package.sh,nfpm.yaml,Dockerfile} go.mod "$tree" # go.mod selects the toolchain
	mkdir "$tree/bin/data"
	cp "$tree/LICENSES-THIRD-PARTY" "$tree/bin"
	(
		cd "$tree"
		# For dpkg and rpm, 1.2.3~rc.1 comes before 1.2.3.
		for format in deb rpm; do packaging/package.sh $format "${version/-/\~}" "$arch" "$out"; done
		"$work/image" -name "kingbus:$version" -version "$version" -arch "$arch" -o "$out/${name}_image.tar"
	) >/dev/null
done

# `helm package` would write the current time into the archive. The alerts and the dashboard are links.
cp -RL packaging/chart "$work/kingbus"
pack "kingbus-$(sed -n 's/^version: //p' packaging/chart/Chart.yaml).tgz" "$work" kingbus

packaging/collection.sh "$version" "$work/collection"
(cd "$work/collection" && pack "kingbus-cluster-$version.tar.gz" . *)

(cd "$out" && sha256sum kingbus* >SHA256SUMS)
mv "$out" bin/release
cat bin/release/SHA256SUMS
