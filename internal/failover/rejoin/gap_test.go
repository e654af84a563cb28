package rejoin

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// TestRebuildOfServerWithGap: the nodes refuse a MySQL that lacks a transaction of its own, so it needs the copy.
func TestRebuildOfServerWithGap(t *testing.T) {
	for executed, needsCopy := range map[string]bool{
		shared + "," + uuidTwo + ":1:3":      true,
		uuidOne + ":1-2," + uuidTwo + ":1-3": false,
	} {
		bubble.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.status.Executed = s.set(shared + "," + uuidTwo + ":1-3")
			s.one.Executed, s.two.Executed = s.status.Executed.String(), executed
			p, err := s.rejoiner.planCopy(t.Context(), "db2", copyTerms{})
			if err != nil || p.Done == needsCopy {
				t.Errorf("with %s: done is %v, %v", executed, p.Done, err)
			}
		})
	}
}
