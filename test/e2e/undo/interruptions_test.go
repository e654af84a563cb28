package undo

import (
	"bytes"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"testing"
)

// testInterruptions: a script that is cut short, or whose connection ends after any statement, undoes all or
// nothing. The client connects again and continues, as it does at its prompt.
func (s *site) testInterruptions(t *testing.T, seed uint64) {
	s.bothScripts(t, "all or nothing", orders, func(e *example, c client) {
		r := rand.New(rand.NewPCG(seed, 0))
		undone := e.rows()
		script := e.script(e.T, c.args(e.write(mixed))...)
		mistaken := e.rows()
		text, err := os.ReadFile(script)
		must(e.T, err)
		c.via, c.options = viaForce, []string{"--reconnect"}
		check := func(what string, at int, changed []byte) {
			path := script + ".changed"
			must(e.T, os.WriteFile(path, changed, 0o600))
			result := e.run(e.T, c, path)
			switch rows := e.rows(); {
			case rows == undone:
				e.write(mixed)
			case rows != mistaken:
				e.Fatalf("%s was %s after %d bytes. The client ended with %v\nThe rows are %s", path, what, at, result,
					rows)
			}
		}
		for _, at := range some(r, statementEnds(text)) {
			check("killed", at, slices.Concat(text[:at], []byte("KILL CONNECTION_ID();\n"), text[at:]))
		}
		for _, at := range some(r, statementEnds(text)) {
			at -= r.IntN(2) * r.IntN(min(at, 40)) // half of the cuts are inside a statement
			check("cut", at, text[:at])
		}
		e.apply(e.T, c, script)
		e.wantRows(undone)
	})
}

// testIdleClient: while the script has locks, the server waits only briefly for the client. Afterwards, the
// session has its own timeout again.
func (s *site) testIdleClient(t *testing.T) {
	s.bothScripts(t, "timeout", orders, func(e *example, c client) {
		script := e.script(e.T, c.args(e.write(mixed))...)
		text, err := os.ReadFile(script)
		must(e.T, err)
		const show, last = "SELECT CONCAT('waits ', @@wait_timeout, ' s');\n", "RELEASE SAVEPOINT"
		text = bytes.Replace(text, []byte(last), []byte(show+last), 1)
		must(e.T, os.WriteFile(script, slices.Concat([]byte("SET wait_timeout = 777;\n"), text, []byte(show)), 0o600))
		r := e.run(e.T, c, script)
		if r.code != 0 || !regexp.MustCompile(`(?s)waits 30 s.*COMMITTED:.*waits 777 s`).MatchString(r.output) {
			e.Errorf("the client ended with %v", r)
		}
	})
}

// statementEnds returns the offsets after the lines that end with a semicolon.
func statementEnds(script []byte) (ends []int) {
	at := 0
	for line := range bytes.Lines(script) {
		at += len(line)
		if bytes.HasSuffix(line, []byte(";\n")) {
			ends = append(ends, at)
		}
	}
	return ends
}

// some returns a random choice of offsets, or all of them with -every-cut.
func some(r *rand.Rand, offsets []int) []int {
	if *everyCut {
		return offsets
	}
	r.Shuffle(len(offsets), func(i, j int) { offsets[i], offsets[j] = offsets[j], offsets[i] })
	return offsets[:8]
}
