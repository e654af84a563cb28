package charset

import (
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
)

// czech is latin2 in the collation latin2_czech_cs, which has a table of its own.
var czech = Charset{"latin2", 1, formSingle, charmap.ISO8859_2, nil}

const czechName, czechID = "latin2_czech_cs", 2

// all has the character sets of MySQL and MariaDB, the most common ones first. If golang.org/x/text lacks
// a character set, its base is a similar one, and differences.txt has the rest.
var all = [...]Charset{
	{"utf8mb4", 4, formUTF8, nil, []int{45, 46, 224, 247, 255, 323, 608, 612, 2304, 2559}},
	{"binary", 1, formBinary, nil, []int{63, 63}},
	{"utf8mb3", 3, formUTF8, nil, []int{33, 33, 76, 76, 83, 83, 192, 215, 223, 223, 576, 579, 2048, 2303}},
	{"latin1", 1, formSingle, charmap.Windows1252, []int{5, 5, 8, 8, 15, 15, 31, 31, 47, 49, 94, 94}},
	{"armscii8", 1, formSingle, charmap.ISO8859_1, []int{32, 32, 64, 64}},
	{"ascii", 1, formSingle, charmap.ISO8859_1, []int{11, 11, 65, 65}},
	{"big5", 2, formDouble, traditionalchinese.Big5, []int{1, 1, 84, 84}},
	{"cp1250", 1, formSingle, charmap.Windows1250, []int{26, 26, 34, 34, 44, 44, 66, 66, 99, 99}},
	{"cp1251", 1, formSingle, charmap.Windows1251, []int{14, 14, 23, 23, 50, 52}},
	{"cp1256", 1, formSingle, charmap.Windows1256, []int{57, 57, 67, 67}},
	{"cp1257", 1, formSingle, charmap.Windows1257, []int{29, 29, 58, 59}},
	{"cp850", 1, formSingle, charmap.CodePage850, []int{4, 4, 80, 80}},
	{"cp852", 1, formSingle, charmap.CodePage852, []int{40, 40, 81, 81}},
	{"cp866", 1, formSingle, charmap.CodePage866, []int{36, 36, 68, 68}},
	{"cp932", 2, formShiftJIS, japanese.ShiftJIS, []int{95, 96}},
	{"dec8", 1, formSingle, charmap.ISO8859_1, []int{3, 3, 69, 69}},
	{"eucjpms", 3, formEUCJP, japanese.EUCJP, []int{97, 98}},
	{"euckr", 2, formDouble, korean.EUCKR, []int{19, 19, 85, 85}},
	{"gb18030", 4, formGB18030, simplifiedchinese.GB18030, []int{248, 250}},
	{"gb2312", 2, formDouble, simplifiedchinese.GBK, []int{24, 24, 86, 86}},
	{"gbk", 2, formDouble, simplifiedchinese.GBK, []int{28, 28, 87, 87}},
	{"geostd8", 1, formSingle, charmap.Windows1252, []int{92, 93}},
	{"greek", 1, formSingle, charmap.ISO8859_7, []int{25, 25, 70, 70}},
	{"hebrew", 1, formSingle, charmap.ISO8859_8, []int{16, 16, 71, 71}},
	{"hp8", 1, formSingle, charmap.ISO8859_1, []int{6, 6, 72, 72}},
	{"keybcs2", 1, formSingle, charmap.CodePage437, []int{37, 37, 73, 73}},
	{"koi8r", 1, formSingle, charmap.KOI8R, []int{7, 7, 74, 74}},
	{"koi8u", 1, formSingle, charmap.KOI8U, []int{22, 22, 75, 75}},
	{"latin2", 1, formSingle, charmap.ISO8859_2, []int{9, 9, 21, 21, 27, 27, 77, 77}},
	{"latin5", 1, formSingle, charmap.ISO8859_9, []int{30, 30, 78, 78}},
	{"latin7", 1, formSingle, charmap.ISO8859_13, []int{20, 20, 41, 42, 79, 79}},
	{"macce", 1, formSingle, charmap.Macintosh, []int{38, 38, 43, 43}},
	{"macroman", 1, formSingle, charmap.Macintosh, []int{39, 39, 53, 53}},
	{"sjis", 2, formShiftJIS, japanese.ShiftJIS, []int{13, 13, 88, 88}},
	{"swe7", 1, formSingle, charmap.ISO8859_1, []int{10, 10, 82, 82}},
	{"tis620", 1, formSingle, charmap.Windows874, []int{18, 18, 89, 89}},
	{"ucs2", 2, formUCS2, nil, []int{35, 35, 90, 90, 128, 151, 159, 159, 640, 642, 2560, 2815}},
	{"ujis", 3, formEUCJP, japanese.EUCJP, []int{12, 12, 91, 91}},
	{"utf16", 4, formUTF16, nil, []int{54, 55, 101, 124, 672, 674, 2816, 3071}},
	{"utf16le", 4, formUTF16LE, nil, []int{56, 56, 62, 62}},
	{"utf32", 4, formUTF32, nil, []int{60, 61, 160, 183, 736, 738, 3072, 3327}},
}
