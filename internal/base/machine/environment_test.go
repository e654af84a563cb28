package machine

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

// environments has files, and what systemd 252 has given to a service for each.
var environments = map[string]string{
	"A=1\n#B=2\n ;C=3\nno assignment\n\n D = two  words \t\n": `A="1" D="two  words"`,
	"A=1\r\nB=\"2\"\r\nC=\r\n":                                `A="1" B="2" C=""`,
	`A="a \" \\ \$ \x # ' %"`:                                 `A="a \" \\ $ \\x # ' %"`,
	`A='a \ " $' "b" c"d"`:                                    `A="a \\ \" $bc\"d\""`,
	"A=\"one\nB=two\"\nC=3":                                   `A="one\nB=two" C="3"`,
	"A=a\\\nb\\ \nB=\"c\\\nd\"":                               `A="ab " B="cd"`,
	"A=a # no comment\nexport B=1\n1C=2\nA=2":                 `A="a # no comment" A="2"`,
	"A=\"never closed\nB=2":                                   `A="never closed\nB=2"`,
}

func TestVariables(t *testing.T) {
	for text, want := range environments {
		var got []string
		for _, v := range Variables(text) {
			got = append(got, fmt.Sprintf("%s=%q", v.Name, v.Value))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestTypedVariables(t *testing.T) {
	for text, want := range map[string]string{
		"export A=\"a/b+c\"\r\n\n # B=1\n\texport\tC='$ #' \nexport=\nD=a#b=": `A="a/b+c" C="$ #" export="" D="a#b="`,
		Assignment("A", "$`\"\\\n"): `A="$` + "`" + `\"\\\n"`,
		"A=1\nB=secret # comment":   "the value in line 2",
		`A="secret" # comment`:      "the value in line 1",
		`A="$secret"`:               "the value in line 1",
		"A=secret;":                 "the value in line 1",
		"A=\"secret\nB=2":           "the value in line 1",
		"[default]\nA=secret":       "line 1 is no",
		"A=1\n\nset B=secret":       "line 3 is no",
		"aws_key = secret":          "line 1 is no",
	} {
		all, err := TypedVariables(text)
		var got []string
		for _, v := range all {
			got = append(got, fmt.Sprintf("%s=%q", v.Name, v.Value))
		}
		if err != nil && (!strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "secret")) ||
			err == nil && strings.Join(got, " ") != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

// FuzzVariables: any value survives the file, and an assignment can be replaced without changing another one.
func FuzzVariables(f *testing.F) {
	for text := range environments {
		f.Add(text)
	}
	f.Add("0=\"\nA=\\")
	f.Fuzz(func(t *testing.T, text string) {
		all := Variables(text)
		if typed, err := TypedVariables(text); err == nil && len(typed) < len(all) {
			t.Errorf("%q: only %+v of %+v", text, typed, all)
		}
		if !utf8.ValidString(text) {
			return
		}
		if got := Variables(Assignment("A", text) + "\nB=1"); len(got) != 2 || got[0].Value != text {
			t.Errorf("%q became %+v", text, got)
		}
		for i, v := range all {
			again := Variables(text[:v.Start] + Assignment(v.Name, v.Value) + text[v.End:])
			if len(again) != len(all) || again[i].Value != v.Value {
				t.Errorf("%q: %+v, and after a change of %s: %+v", text, all, v.Name, again)
			}
		}
	})
}
