package meta

import (
	"testing"
	"time"
)

// TestShared: a shared section decodes a report once, and hides neither a newer report nor its age.
func TestShared(t *testing.T) {
	now := time.Now()
	r := &Reports{Now: func() time.Time { return now }}
	s := NewSection[*int](r, "link").Shared()
	for want, report := range []string{`{"link":0}`, `{"link":1}`} {
		if err := r.Receive("n2", []byte(report)); err != nil {
			t.Fatal(err)
		}
		if got, ok := s.Of("n2"); !ok || *got != want || s.All()["n2"] != got {
			t.Errorf("%s: got another value, or a second copy", report)
		}
	}
	now = now.Add(2 * reportAge)
	if _, ok := s.Of("n2"); ok {
		t.Error("an old report counts")
	}
}
