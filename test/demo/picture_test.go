package demo

import (
	"encoding/xml"
	"strings"
	"testing"
)

func TestPicture(t *testing.T) {
	long := "  what to do   " + strings.Repeat("word ", 30)
	output := "node           ready <1>\n\n" + long + "\ndisk           " + strings.Repeat("x", 90) + "\n"
	text, err := picture("kingbus status", output, []note{{"node", "it works"}})
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Lines []struct {
			X    string `xml:"x,attr"`
			Text string `xml:",chardata"`
		} `xml:"g>text"`
	}
	if err := xml.Unmarshal([]byte(text), &file); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, line := range file.Lines {
		got = append(got, line.Text)
	}
	want := []string{"# kingbus status", "node           ready <1>", "it works",
		strings.TrimRight(long[:15+19*5], " "), strings.Repeat(" ", 15) + strings.TrimRight(long[15+19*5:], " "),
		"disk           " + strings.Repeat("x", 90)}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	for name, notes := range map[string][]note{
		"no such line": {{"source", "x"}},
		"wrong order":  {{"disk", "x"}, {"node", "x"}},
		"no space":     {{"disk", "more than fits"}},
	} {
		if _, err := picture("kingbus status", output, notes); err == nil {
			t.Errorf("%s: the notes were accepted", name)
		}
	}
}
