package history

import "testing"

func TestParseReused(t *testing.T) {
	const uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562"
	for text, want := range map[string]string{
		"": "", uuid + ":5-7": uuid + ":5-7",
		"0-1-55": "0-1-55-55", "0-1-5-9": "0-1-5-9", "0-1-1,1-1-7": "0-1-1,1-1-7-7",
	} {
		if got, err := ParseReused(text); err != nil || got.Line() != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}
