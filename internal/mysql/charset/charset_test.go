package charset

import (
	"encoding/hex"
	"testing"
	"unicode/utf8"
)

// known has texts as real servers convert them. "" means that they cannot.
var known = []struct{ charset, bytes, text string }{
	{"latin1", "73fcdf8081", "süß€\u0081"},
	{"latin2", "7f80e8", "\x7f\u0080č"},
	{"gbk", "d0a1d0b4", "小写"},
	{"gbk", "d0", ""},
	{"gb2312", "8140", ""},
	{"gb18030", "9439fc36", "😀"},
	{"sjis", "815fb18160", "\\ｱ〜"},
	{"cp932", "815fb18160", "＼ｱ～"},
	{"ujis", "8fb0a18eb1", "丂ｱ"},
	{"swe7", "5b7b", "Ää"},
	{"ascii", "80", ""},
	{"ucs2", "4f60597d", "你好"},
	{"ucs2", "d83dde00", ""},
	{"utf16", "d83dde00", "😀"},
	{"utf16", "d83d0041", ""},
	{"utf16le", "3dd800de4100", "😀A"},
	{"utf32", "0001f600", "😀"},
	{"utf32", "00110000", ""},
	{"utf8", "c3a4", "ä"},
	{"utf8mb4", "c3", ""},
	{"binary", "41", ""},
}

func TestDecode(t *testing.T) {
	for _, c := range known {
		b, _ := hex.DecodeString(c.bytes)
		if got, ok := ByName(c.charset).Decode(b); got != c.text || ok != (c.text != "") {
			t.Errorf("%s %s is %q, %v; want %q", c.charset, c.bytes, got, ok, c.text)
		}
	}
	if text, ok := ByCollation(czechID).Decode([]byte{0x7f}); ok {
		t.Errorf("%s 7f is %q", czechName, text)
	}
	if ByName("klingon") != nil || ByCollation(0) != nil || ByCollation(5000) != nil {
		t.Error("an unknown character set was found")
	}
}

func FuzzDecode(f *testing.F) {
	for _, c := range known {
		b, _ := hex.DecodeString(c.bytes)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for i := range all {
			if text, ok := all[i].Decode(b); !utf8.ValidString(text) || len(text) > 3*len(b) || !ok && text != "" {
				t.Errorf("%s %x is %q, %v", all[i].Name, b, text, ok)
			}
		}
	})
}
