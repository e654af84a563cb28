#!/usr/bin/env bash
# Builds the manual with mdBook, for `make site`. The contents come from docs/README.md.
#
#	packaging/site.sh DIR    replaces DIR with the site
set -euo pipefail
out=$(realpath -m "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=0.5.2
cached=${KINGBUS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kingbus}/mdbook-$version
PATH=$cached/bin:$PATH
if ! command -v mdbook >/dev/null; then
	command -v micromamba >/dev/null || { echo "site: install mdBook $version, or micromamba to fetch it" >&2; exit 1; }
	micromamba create --yes --quiet --prefix "$cached" --override-channels --channel conda-forge "mdbook=$version"
fi

# summary prints SUMMARY.md. A "##" begins a part, and a "###" a group. The first link of a list item is a
# chapter. Its other links are below that chapter, under the titles of their pages.
summary() {
	local page
	printf '[kingbus](README.md)\n[Contents](docs/README.md)\n'
	awk '
		/^## / { print "\n# " substr($0, 4) "\n"; indent = ""; begun = 1 }
		/^### / { print "- [" substr($0, 5) "]()"; indent = "  " }
		/^- / { below = "" }
		begun {
			for (rest = $0; match(rest, /\[[^]]+\]\([^)#]+\)/); below = "  ") {
				split(substr(rest, RSTART + 1, RLENGTH - 2), link, /\]\(/)
				rest = substr(rest, RSTART + RLENGTH)
				title = link[1]
				path = "docs/" link[2]
				sub(/^docs\/\.\.\//, "", path)
				while (below && (getline title < path) > 0 && !sub(/^# /, "", title)) {}
				print indent below "- [" title "](" path ")"
			}
		}' docs/README.md
	# The index leaves out the pages for contributors, but the manual links to some of them.
	printf '\n# For contributors\n\n- [Contributing](CONTRIBUTING.md)\n'
	for page in ARCHITECTURE.md docs/internals/*.md docs/format/*.md test/cdc/README.md; do
		echo "  - [$(sed -n '1s/^# //p' "$page")]($page)"
	done
}

# linked prints the files to which the pages link: all pages, the pictures and the licence.
linked() {
	local page target
	grep -oHE '\]\([^):# ]+[)#]' ./*.md docs/*.md docs/*/*.md | while IFS=: read -r page target; do
		target=$(realpath -m --relative-to=. "${page%/*}/${target:2:-1}")
		[ ! -f "$target" ] || echo "$target"
	done | sort -u
}

book=$(mktemp -d)
trap 'rm -rf "$book"' EXIT
mkdir "$book/src"
# The site has the layout of the repository, so that relative links need no change.
linked | xargs cp --parents -t "$book/src"
cp README.md "$book/src" # the first chapter, to which no page links
summary >"$book/src/SUMMARY.md"
# A group has no page, so mdBook would grey it out.
echo '.chapter li { color: var(--sidebar-fg); }' >"$book/site.css"
cat >"$book/book.toml" <<'END'
[book]
title = "kingbus"

[build]
create-missing = false
# One of them renames README.md to index.html, but not the links to it.
use-default-preprocessors = false

[output.html]
no-section-label = true
additional-css = ["site.css"]
smart-punctuation = false
fold.enable = true
print.enable = false

# These pages would bury the guides in the results.
[output.html.search.chapter]
"CHANGELOG.md".enable = false
"docs/api.md".enable = false
"docs/format".enable = false
"docs/internals".enable = false
END
mdbook build "$book" --dest-dir "$out"
