#!/usr/bin/env bash
# Builds the CDC clients into a folder: build.sh FOLDER. It needs Go, a JDK, Maven, Python with
# venv, and Node.js with npm. It builds a client again only if the client's files have changed.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
mkdir -p "$1"
out=$(cd "$1" && pwd)

# build NAME COMMAND... runs COMMAND if a file of the client NAME has changed since the last time.
build() {
	local name=$1 sum
	shift
	sum=$(cd "$here/$name" && find . -type f -print0 | sort -z | xargs -0 sha256sum)
	if [ "$sum" != "$(cat "$out/$name.sum" 2>/dev/null)" ]; then
		echo "building the client $name"
		rm -rf "${out:?}/$name"
		"$@"
		echo "$sum" >"$out/$name.sum"
	fi
}

java() { mvn -q -B -T 4 -f "$here/java" -Dtarget="$out/java" compile; }

python() {
	python3 -m venv "$out/python"
	"$out/python/bin/pip" install -q -r "$here/python/requirements.txt"
}

zongji() {
	cp -r "$here/zongji" "$out/zongji"
	npm ci --prefix "$out/zongji" --no-audit --no-fund --loglevel=error
}

gomysql() { (cd "$here/gomysql" && go build -o "$out/gomysql/" .); }

build java java
build python python
build zongji zongji
build gomysql gomysql
