package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

// generated are the pages that `make docs` writes.
var generated = []string{
	"docs/api.md", "docs/commands.md", "docs/configuration.md", "docs/metrics.md", "docs/performance.md",
	"docs/privileges.md",
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// manual returns the text of each page in docs/ by its path, except the file formats in docs/format.
func manual(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for path := range pages(t) {
		if strings.HasPrefix(path, "docs/") && !strings.HasPrefix(path, "docs/format/") {
			all[path] = read(t, path)
		}
	}
	return all
}

// handWritten returns the manual without the generated pages.
func handWritten(t *testing.T) map[string]string {
	t.Helper()
	all := manual(t)
	for _, path := range generated {
		delete(all, path)
	}
	return all
}

// TestSearchTerms: each term that a DBA searches for is in the title of its page, and in no other title.
func TestSearchTerms(t *testing.T) {
	all := manual(t)
	for term, want := range map[string]string{
		"point-in-time recovery": "docs/restore.md",
		"flashback":              "docs/undo.md",
		"split brain":            "docs/guarantees.md",
		"rpo":                    "docs/guarantees.md",
		"switchover":             "docs/restart.md",
		"failover":               "docs/failover.md",
		"rolling upgrade":        "docs/upgrade.md",
		"downgrade":              "docs/upgrade.md",
		"latency":                "docs/performance.md",
		"throughput":             "docs/performance.md",
		"disaster recovery":      "docs/disaster-recovery.md",
		"errant transaction":     "docs/errant-transactions.md",
		"data corruption":        "docs/errant-transactions.md",
	} {
		var found []string
		for path, text := range all {
			title, _, _ := strings.Cut(text, "\n")
			if strings.Contains(strings.ToLower(title), term) {
				found = append(found, path)
			}
		}
		if !slices.Equal(found, []string{want}) {
			t.Errorf("%q is in the titles of %v, want only %s", term, found, want)
		}
	}
}

var (
	hostLine  = regexp.MustCompile(`(?m)^ *(#|--) on [a-z]+\d|<!-- check `)
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)[^\n]*\n([^\n]*\n)(.*?)^ *```$")
	checkLine = regexp.MustCompile(`<!-- check (\S+) -->`)
	pageList  = regexp.MustCompile(`(?m)^pages="([^"]+)"`)
)

// TestChecked: `make docs-check` runs each section that has commands with a host.
func TestChecked(t *testing.T) {
	need.RaceInSoak(t)
	list := pageList.FindStringSubmatch(read(t, "test/docs/check.sh"))
	if list == nil {
		t.Fatal("test/docs/check.sh has no list of pages")
	}
	listed := strings.Fields(list[1])
	for path, text := range manual(t) {
		name := strings.TrimPrefix(path, "docs/")
		for section := range strings.SplitSeq(text, "\n## ") {
			heading, _, _ := strings.Cut(section, "\n")
			runs := slices.Contains(listed, name) || slices.Contains(listed, name+":"+anchor(heading))
			if hostLine.MatchString(section) && !runs {
				t.Errorf("%s has commands in %q, but test/docs/check.sh does not list them", path, heading)
			}
		}
	}
}

// TestCheckedBlocks: `make docs-check` can run each block that has an "on" line. The pages that readers follow
// after a loss, or to prevent one, have no other commands.
func TestCheckedBlocks(t *testing.T) {
	complete := regexp.MustCompile(
		`^docs/(backup|disaster-recovery|outage/|own-backups|production|restart|stages)`,
	)
	for path, text := range handWritten(t) {
		for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
			kind, first, rest := block[1], block[2], block[3]
			runnable, named := kind == "sh" || kind == "sql", hostLine.MatchString(first)
			misplaced := (named && !runnable) || hostLine.MatchString(rest)
			skipped := !named && (runnable || kind == "console")
			if misplaced || (skipped && complete.MatchString(path)) {
				t.Errorf("%s: make this a block of sh or sql with its hosts in the first line:\n%s", path, block[0])
			}
		}
	}
}

// TestSteps: the pages call exactly the sections that their files in test/docs/steps have.
func TestSteps(t *testing.T) {
	need.RaceInSoak(t)
	steps := map[string]bool{}
	for path, p := range pages(t) {
		if name, ok := strings.CutPrefix(path, "test/docs/steps/"); ok {
			for heading := range p.anchors {
				steps["docs/"+name+"#"+heading] = true
			}
		}
	}
	for path, text := range manual(t) {
		for _, call := range checkLine.FindAllStringSubmatch(text, -1) {
			if !steps[path+"#"+call[1]] {
				t.Errorf("%s calls the step %s twice, or test/docs/steps lacks it", path, call[1])
			}
			delete(steps, path+"#"+call[1])
		}
	}
	for step := range steps {
		t.Errorf("test/docs/steps has %s, which its page does not call", step)
	}
}

var (
	writesSettings = regexp.MustCompile(`(?m)(.*(&&|\|\||\\)\n)*.*> *\S*kingbus\.yaml`)
	guardsSettings = regexp.MustCompile(`(?s)(cmp \S*kingbus\.yaml .*&&|grep .*kingbus\.yaml \|\|.*>>)`)
)

// TestSettingsStay: no command replaces the settings of a node, or adds a key that they may have. Either would show
// only at the node's next start.
func TestSettingsStay(t *testing.T) {
	need.RaceInSoak(t)
	for path, text := range handWritten(t) {
		for _, command := range writesSettings.FindAllString(text, -1) {
			if !guardsSettings.MatchString(command) {
				t.Errorf("%s needs `cmp … &&` or `grep ^KEY: kingbus.yaml ||` before: %s", path, command)
			}
		}
	}
}

// exists reports whether a target like docs/page.md#heading is among the pages. The heading is optional.
func exists(all map[string]page, target string) bool {
	path, heading, hasHeading := strings.Cut(target, "#")
	p, ok := all[path]
	return ok && (!hasHeading || p.anchors[heading])
}

// TestSymptoms: outage.md leads to each runbook, and names only alerts that exist.
func TestSymptoms(t *testing.T) {
	all, alerts := pages(t), read(t, "monitoring/alerts.yml")
	for path := range all {
		name := strings.TrimPrefix(path, "docs/")
		if filepath.Dir(name) == "outage" && !slices.Contains(all["docs/outage.md"].links, name) {
			t.Errorf("docs/outage.md does not lead to %s", name)
		}
	}
	for _, name := range regexp.MustCompile(`Kingbus\w+`).FindAllString(read(t, "docs/outage.md"), -1) {
		if !strings.Contains(alerts, "alert: "+name+"\n") {
			t.Errorf("docs/outage.md names the alert %s, which does not exist", name)
		}
	}
}

var mention = regexp.MustCompile(`\bdocs/[a-z0-9/.-]+\.md\b(#[\w-]+)?`)

// TestMentions: each page or heading that a message, a comment or a packaged file names exists.
func TestMentions(t *testing.T) {
	need.NoRace(t)
	all := pages(t)
	for _, dir := range []string{"cmd", "internal", "monitoring", "packaging", "test"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, d os.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.Name() == "testdata" {
				return filepath.SkipDir
			}
			if !d.Type().IsRegular() {
				return nil
			}
			text, err := os.ReadFile(path)
			for _, name := range mention.FindAllString(string(text), -1) {
				if !exists(all, name) {
					t.Errorf("%s names %s, which does not exist", path, name)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// release matches a version of kingbus, but no part of an IP address.
var release = regexp.MustCompile(`(?:^|[^\d.])(0\.[1-9]\d*\.\d+)(?:$|[^\d.]|\.(?:$|\D))`)

// TestOldVersions: the pages describe the present version. What differs with an older one is in upgrade-steps.md.
func TestOldVersions(t *testing.T) {
	need.RaceInSoak(t)
	exempt := []string{"CHANGELOG.md", "docs/upgrade.md", "docs/upgrade-steps.md"}
	for path := range pages(t) {
		if filepath.Dir(path) != "." && !strings.HasPrefix(path, "docs/") {
			continue
		}
		if path == "docs/commands.md" { // the help may warn of older versions
			continue
		}
		found := release.FindStringSubmatch(read(t, path))
		switch allowed := slices.Contains(exempt, path); {
		case found != nil && !allowed:
			t.Errorf("%s names the version %s: write VERSION, or move the fact to docs/upgrade-steps.md",
				path, found[1])
		case found == nil && allowed:
			t.Errorf("no version was found in %s", path)
		}
	}
}
