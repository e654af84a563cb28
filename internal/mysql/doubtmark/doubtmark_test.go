package doubtmark

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"kingbus/internal/mysql/lexer"
)

var example = Mark{time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC), []Entry{
	{"memory", []lexer.TableName{{Schema: "shop", Table: "prices"}}}, {Kind: "import"},
}}

// Restored servers keep this text for years.
const golden = "eyJyZXN0b3JlZCI6IjIwMjctMDEtMDVUMTI6MDA6MDBaIiwiZG91YnRzIjpbeyJraW5kIjoibWVtb3J5IiwidGFibG" +
	"VzIjpbeyJzY2hlbWEiOiJzaG9wIiwidGFibGUiOiJwcmljZXMifV19LHsia2luZCI6ImltcG9ydCJ9XX0="

func TestGolden(t *testing.T) {
	if got := encode(example); got != golden {
		t.Errorf("encoded as %s", got)
	}
	if got, err := decode(golden); err != nil || !reflect.DeepEqual(got, example) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	for _, text := range []string{"", "e30=", golden[:40], "a comment"} {
		if m, err := decode(text); err == nil {
			t.Errorf("%q is the mark %+v", text, m)
		}
	}
}

func TestTooManyTablesMeanAnyTable(t *testing.T) {
	var m Mark
	for i := range 2000 {
		m.Doubts = append(m.Doubts, Entry{"statement", []lexer.TableName{{Schema: "shop", Table: fmt.Sprint("t", i)}}})
	}
	got, err := decode(encode(m))
	if err != nil || !reflect.DeepEqual(got.Doubts, []Entry{{Kind: "statement"}}) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(golden)
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := decode(text); (err == nil) != (len(m.Doubts) > 0) {
			t.Errorf("decoded as %+v, %v", m, err)
		}
	})
}
