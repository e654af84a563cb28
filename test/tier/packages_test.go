package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestConcurrent(t *testing.T) {
	for code, want := range map[string]bool{
		"func f() { go f() }":                       true,
		"func f() { group.Go(f) }":                  true,
		"func f() { time.AfterFunc(0, f) }":         true,
		`import "kingbus/test/kit/bubble"`:          true,
		`import clock "testing/synctest"`:           true,
		"// go f()\nfunc f() { run(`go test .`) } ": false,
	} {
		p := source{ImportPath: "kingbus/p", Dir: t.TempDir(), XTestGoFiles: []string{"p_test.go"}}
		if err := os.WriteFile(filepath.Join(p.Dir, "p_test.go"), []byte("package p\n"+code), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := p.concurrent(); err != nil || got != want {
			t.Errorf("%s: got %v, %v", code, got, err)
		}
	}
}

func TestListPackages(t *testing.T) {
	concurrent, others, err := listPackages(t.Context(), ". ../kit/need ../smoke ../../internal/base/input")
	if err != nil || !slices.Equal(concurrent, []string{"kingbus/test/tier"}) ||
		!slices.Equal(others, []string{"kingbus/test/smoke", "kingbus/internal/base/input"}) {
		t.Errorf("got %q, %q, %v", concurrent, others, err)
	}
}
