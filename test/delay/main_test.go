package main

import (
	"strings"
	"testing"
)

func TestAddPauses(t *testing.T) {
	const want = `package p

func f() {
	randomPause(); mu.Lock()
	defer mu.Unlock()
	defer close(c)
	if ready {
		randomPause(); c <- 1
	}
	randomPause(); select {
	case v := <-c:
		randomPause(); close(d)
	}
	switch {
	case <-c:
		randomPause(); v = g(<-c)
	}
	go func() { randomPause(); s.mu.RLock() }()
}
`
	got, err := addPauses([]byte(strings.ReplaceAll(want, "randomPause(); ", "")))
	if err != nil || string(got) != want {
		t.Errorf("got %v:\n%s", err, got)
	}
}
