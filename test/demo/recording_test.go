package demo

import (
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

func TestRecording(t *testing.T) {
	var r recording
	now := time.Unix(1000, 0)
	r.print("0:01  n1 <leads> & works")
	for i := range 4 { // half a second each
		r.draw([]string{"a table  ", strings.Repeat("x", 100)}, now.Add(time.Duration(i)*time.Second/2))
	}
	r.print(strings.Repeat("\n", recordRows) + "EQUAL: all")
	r.take(nil)
	if len(r.frames) != 3 {
		t.Fatalf("got %d frames, want one a second and the last one", len(r.frames))
	}
	if got := r.frames[0]; len(got) != 3 || got[1] != "a table" || len([]rune(got[2])) != recordColumns {
		t.Errorf("first frame: %q", got)
	}
	if got := r.frames[2]; len(got) != recordRows || got[recordRows-1] != "EQUAL: all" {
		t.Errorf("last frame: %q", got)
	}
	text := r.svg()
	for _, want := range []string{`class="n">0:01  n1 &lt;leads&gt; &amp; works<`, `class="e">EQUAL: all<`,
		"play 8s steps(8)"} {
		if !strings.Contains(text, want) {
			t.Errorf("the file lacks %q", want)
		}
	}
	for d := xml.NewDecoder(strings.NewReader(text)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
}
