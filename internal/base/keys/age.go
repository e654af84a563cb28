package keys

import (
	"slices"

	"filippo.io/age"
)

// MixedKinds reports whether some recipients are post-quantum, and others are not.
func MixedKinds(to []age.Recipient) bool {
	hybrid := func(r age.Recipient) bool { _, is := r.(*age.HybridRecipient); return is }
	classic := func(r age.Recipient) bool { return !hybrid(r) }
	return slices.ContainsFunc(to, hybrid) && slices.ContainsFunc(to, classic)
}

// Together returns recipients for which age encrypts one file, even if they have mixed kinds. age refuses that,
// because the file is only as safe as the weaker key. But the rotation from one kind to the other needs both.
func Together(to []age.Recipient) []age.Recipient {
	if !MixedKinds(to) {
		return to
	}
	unlabelled := make([]age.Recipient, len(to))
	for i, r := range to {
		unlabelled[i] = struct{ age.Recipient }{r} // hides WrapWithLabels
	}
	return unlabelled
}
