package datacopy

import (
	"testing"
)

func TestImprintDiffers(t *testing.T) {
	maria := imprint{first: 10, last: 12, digest: 1}
	mysql := imprint{committed: 12e6, first: 10, last: 12, digest: 1}
	for name, x := range map[string]struct {
		p, q imprint
		want bool
	}{
		"another transaction":        {maria, imprint{first: 13, last: 13, digest: 2}, true},
		"a filtered part":            {maria, imprint{first: 12, last: 12, digest: 2}, false},
		"an empty one":               {mysql, imprint{committed: 20e6}, false},
		"secure_timestamp":           {maria, imprint{first: 20, last: 20, digest: 1}, false},
		"another one in that second": {mysql, imprint{committed: 12e6 + 1, first: 12, last: 12, digest: 2}, true},
		"another row image":          {mysql, imprint{committed: 12e6, first: 10, last: 12, digest: 2}, false},
		"through MySQL 5.7":          {mysql, imprint{first: 10, last: 12, digest: 2}, false},
	} {
		if x.p.differs(x.q) != x.want || x.q.differs(x.p) != x.want {
			t.Errorf("%s: want %t", name, x.want)
		}
	}
}
