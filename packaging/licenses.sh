#!/usr/bin/env bash
# Prints the licences and notices of the code in the binary for GOOS and GOARCH. They have to accompany it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export LC_ALL=C
go=${GO:-go}

{
	echo "go $("$go" env GOROOT)"
	"$go" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/kingbus
} | sort -u | while read -r module directory; do
	mapfile -t files < <(find "$directory/" -maxdepth 1 -type f \
		\( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) ! -name '*.go' | sort)
	if [ ${#files[@]} -eq 0 ]; then
		echo "licenses: there is no licence of $module in $directory" >&2
		exit 1
	fi
	printf '\n==== %s ====\n\n' "$module"
	cat "${files[@]}"
done
