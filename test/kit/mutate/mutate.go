// Package mutate changes recorded sessions at random, for tests that send them to kingbus.
package mutate

import (
	"math/rand/v2"
	"slices"
)

// maxSize is the maximum size of a changed session, in bytes.
const maxSize = 64 << 10

// Bytes returns one of the sessions with one to four changes. The same numbers from rng give the
// same result.
func Bytes(rng *rand.Rand, sessions [][]byte) []byte {
	b := slices.Clone(sessions[rng.IntN(len(sessions))])
	for range 1 + rng.IntN(4) {
		if len(b) == 0 {
			return b
		}
		at := rng.IntN(len(b))
		end := min(len(b), at+1+rng.IntN(32))
		switch rng.IntN(7) {
		case 0: // another bit
			b[at] ^= 1 << rng.IntN(8)
		case 1: // another byte
			b[at] = byte(rng.IntN(256))
		case 2: // a byte at a limit: of lengths, counts and signs
			b[at] = []byte{0, 1, 0x7f, 0x80, 0xfb, 0xfc, 0xfd, 0xfe, 0xff}[rng.IntN(9)]
		case 3: // a gap
			b = slices.Delete(b, at, end)
		case 4: // a repetition
			b = slices.Insert(b, at, slices.Clone(b[at:end])...)
		case 5: // a piece of another session
			from := sessions[rng.IntN(len(sessions))]
			if len(from) > 0 {
				i := rng.IntN(len(from))
				b = slices.Insert(b, at, from[i:min(len(from), i+1+rng.IntN(256))]...)
			}
		case 6: // the end
			b = b[:at]
		}
		b = b[:min(len(b), maxSize)]
	}
	return b
}
