package undo

import (
	"errors"
	"strings"
	"testing"
)

// IncludeLater also undoes good writes to other columns, so the refusal must name the way that keeps them.
func TestRefusalOfRowsChangedBack(t *testing.T) {
	for why, want := range map[string]bool{whyBack: true, whyChanged: false} {
		plan := Plan{Changed: 1, ChangedRows: []ChangedRow{{Why: why}}}
		var offer *Offer
		if err := plan.Refusal(Request{}, SearchAtNode); !errors.As(err, &offer) {
			t.Fatalf("%s: %v is no offer", why, err)
		}
		if strings.Contains(offer.Next, "--despite back") != want || (offer.Flags == IncludeLater) != want {
			t.Errorf("%s: the offer of %s says: %v", why, offer.Flags, offer.Next)
		}
	}
}
