package rows

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
)

// shownValues has a TABLE_MAP event and the event of an INSERT from real servers, and the text of each
// column. binlog_row_metadata was FULL unless noted. Without values, the event must be refused.
var shownValues = []struct {
	name, table, rows string
	want              []string
}{
	{ // MySQL 9.7: (a BINARY(16)), (x'11223344556677889900aabbccdd0000')
		"zeros at the end of BINARY",
		"43a72f6b1301000000350000003b19000000008a0000000000010001640001740001fe02fe100102013f040201610c01" +
			"808f4b6104",
		"43a72f6b1e01000000330000006e19000000008a00000000001100020001ff000e11223344556677889900aabbccddb2" +
			"44cacf",
		[]string{"0x11223344556677889900AABBCCDD0000"},
	},
	{ // MySQL 9.7, binlog_row_metadata=MINIMAL: (a VARCHAR(9) CHARSET gbk), ('小写')
		"GBK looks like UTF-8",
		"43a72f6b13010000002e000000df1b000000008d00000000000100016400017400010f0212000102011cdc88066b",
		"43a72f6b1e0100000029000000081c000000008d00000000001100020001ff0004d0a1d0b49b30bfdb",
		[]string{"小写"},
	},
	{ // MySQL 9.7, binlog_row_metadata=MINIMAL: (a VARCHAR(9) CHARSET utf16), ('你好')
		"UTF-16 looks like UTF-8",
		"44a72f6b13010000002e0000007b1e000000008e00000000000100016400017400010f02240001020136d204bbae",
		"44a72f6b1e0100000029000000a41e000000008e00000000001100020001ff00044f60597dadaa4e9d",
		[]string{"你好"},
	},
	{ // MySQL 9.7: (a ENUM('男','女') CHARSET gbk, b SET('süß') CHARSET latin1), ('女', 'süß')
		"members in other character sets",
		"44a72f6b13010000004b0000005821000000008f0000000000010001640001740002fefe04f701f80103040401610162" +
			"0b021c080505010373fcdf06070202c4d002c5ae0c01c0faf1a899",
		"44a72f6b1e01000000260000007e21000000008f00000000001100020002ff000201f1e2abf2",
		[]string{"女", "süß"},
	},
	{ // MySQL 9.7, binlog_row_metadata=MINIMAL: (a VECTOR(1), b VARCHAR(9), c VARBINARY(9)), (NULL, 'Berlin', 'abc')
		"text after VECTOR",
		"44a72f6b13010000003a0000000c2400000000900000000000010001640001740003f20f0f0504240009000702053f01" +
			"fcff000d0101b155f58a",
		"44a72f6b1e010000002f0000003b24000000009000000000001100020003ff01064265726c696e0361626365e013bb",
		[]string{"", "Berlin", "0x616263"},
	},
	{ // MySQL 9.7: (a ENUM('0','1')), ('x')
		"invalid ENUM",
		"45a72f6b13010000003e000000b32600000000910000000000010001640001740001fe02f70101040201610a03fcff00" +
			"060502013001310c018084af6345",
		"45a72f6b1e0100000025000000d826000000009100000000001100020001ff00003857e646",
		[]string{""},
	},
	{ // MySQL 9.7, binlog_row_metadata=MINIMAL: (a DOUBLE, b JSON), (1234567.89, '[1000000.0]')
		"doubles",
		"45a72f6b13010000002f00000042290000000092000000000001000164000174000205f502080403010100b8563e01",
		"45a72f6b1e01000000400000008229000000009200000000001100020002ff003d0ad7e387d63241100000000201000f" +
			"000b07000000000080842e41c0f09be5",
		[]string{"1234567.89", "[1000000.0]"},
	},
	{ // MariaDB 11.8: (a POINT, b VARCHAR(9), c VARBINARY(9)), (NULL, 'Berlin', 'abc')
		"MariaDB: text after POINT",
		"49a72f6b130b00000042000000000000000000120000000000010001640001740003ff0f0f0504240009000702053f01" +
			"fc00090701010406016101620163a777b17c",
		"49a72f6b170b0000002d00000000000000000012000000000001000307f9064265726c696e03616263b75b9159",
		[]string{"", "Berlin", "0x616263"},
	},
	{ // MariaDB 11.8: (a INET4), ('10.0.0.0')
		"MariaDB: zeros at the end of INET4",
		"49a72f6b130b00000032000000000000000000160000000000010001640001740001fe02fe040102013f04020161ae3d" +
			"edf3",
		"49a72f6b170b0000002400000000000000000016000000000001000101fe010a68a58795",
		[]string{"0x0A000000"},
	},
	{ // MariaDB 11.8: (a VARCHAR(300) COMPRESSED), ('short')
		"MariaDB: compressed column",
		"49a72f6b130b000000340000000000000000001700000000000100016400017400018d02b104010203fc000904020161" +
			"4070fcef",
		"49a72f6b170b0000002a00000000000000000017000000000001000101fe06000073686f7274606c1469",
		[]string{"short"},
	},
	{ // MariaDB 11.8, mysql56_temporal_format=OFF: (a DATETIME(6)), ('2026-03-04 05:06:07')
		"MariaDB: old DATETIME with fraction",
		"49a72f6b130b0000002d0000000000000000001800000000000100016400017400010c0001040201613717e89b",
		"49a72f6b170b0000002a00000000000000000018000000000001000101fe0102bca4fb3badc0baf4e0ef",
		nil,
	},
}

func TestShownValues(t *testing.T) {
	for _, c := range shownValues {
		t.Run(c.name, func(t *testing.T) {
			tableMap, _ := hex.DecodeString(c.table)
			event, _ := hex.DecodeString(c.rows)
			table, err := ParseTable(tableMap, binlog.ChecksumCRC32, strings.HasPrefix(c.name, "MariaDB"))
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			err = parse(event, binlog.ChecksumCRC32, table, func(r decoded) bool {
				for _, v := range r.After {
					got = append(got, v.Text)
				}
				return true
			})
			if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}
