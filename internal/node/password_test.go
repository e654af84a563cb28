package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestPasswordCommand(t *testing.T) {
	for command, want := range map[string]string{
		"echo secret":              "secret",
		"printf two%swords a":      "twoawords",
		"head -c 65536 /dev/zero":  "more than one line", // it also refuses NUL
		"seq 2":                    "more than one line",
		"seq 100000":               "more than 65536 bytes",
		"true":                     "it printed nothing",
		"false":                    "exit status 1",
		"ls /no/such/folder":       "/no/such/folder",
		"/no/such/program --token": "no such file",
	} {
		got, err := runPasswordCommand(t.Context(), command)
		if err != nil {
			if !strings.Contains(err.Error(), want) || got != nil {
				t.Errorf("%s: %q, %v", command, got, err)
			}
		} else if string(got) != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
}

// TestPasswordCommandStops: a node that stops, or follows another source, does not wait for the program.
func TestPasswordCommandStops(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	if _, err := runPasswordCommand(ctx, "sleep 60"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
