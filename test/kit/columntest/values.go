package columntest

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// letters has characters of the scripts that the character sets are made for, and those that need escapes.
var letters = []rune("aZ0 '\"\\%\n\t\x00\x01\x7f[~äßéøčłğšĀ€Жяїαωאبกაա小写男女あｱ〜한丂😀\u2028")

// bits returns 64 random bits, or a limit of signed or unsigned numbers.
func (g *Generator) bits() uint64 {
	return Pick(g, 0, 1<<63, 1<<63-1, math.MaxUint64, g.Uint64(), g.Uint64(), g.Uint64(), g.Uint64()>>g.IntN(64))
}

// length returns a number from 0 to most. It prefers short lengths and the limit.
func (g *Generator) length(most int) int {
	return Pick(g, most, g.IntN(most+1), g.IntN(min(most, 8)+1), g.IntN(min(most, 8)+1))
}

// bytes returns a binary string. A third of its bytes are zero.
func (g *Generator) bytes(n int) string {
	b := make([]byte, n)
	for i := range b {
		if g.IntN(3) > 0 {
			b[i] = byte(g.Uint32())
		}
	}
	return fmt.Sprintf("X'%x'", b)
}

func (g *Generator) text(n int) string {
	r := make([]rune, n)
	for i := range r {
		r[i] = Pick(g, letters...)
	}
	return fmt.Sprintf("_utf8mb4 X'%x'", string(r))
}

func (g *Generator) digits(n int) (out string) {
	for range n {
		out += Pick(g, "0", "9", strconv.Itoa(g.IntN(10)))
	}
	return out
}

func (g *Generator) double() string {
	f := math.Float64frombits(g.Uint64() &^ (1 << 52)) // the exponent is never that of NaN
	switch g.IntN(16) {
	case 0:
		return Pick(g, "-0e0", "(-1e-300 * 1e-300)", "-1e-300") // the last one is -0 as a FLOAT
	case 1, 2, 3, 4, 5:
		f = g.NormFloat64() * math.Pow10(g.IntN(40)-20)
	case 6, 7, 8, 9, 10:
		return fmt.Sprintf("%de%d", g.IntN(200)-100, g.IntN(40)-20)
	}
	return strconv.FormatFloat(f, 'e', -1, 64)
}

func (g *Generator) date() string {
	day := fmt.Sprintf("%04d-%02d-%02d", g.IntN(10000), 1+g.IntN(12), 1+g.IntN(28))
	return Pick(g, "0000-00-00", "9999-12-31", "2024-02-00", day, day, day)
}

func (g *Generator) clock(hours int) string {
	return fmt.Sprintf("%02d:%02d:%02d.%s", g.IntN(hours), g.IntN(60), g.IntN(60), g.digits(6))
}

// document returns a value for a JSON column of MySQL.
func (g *Generator) document() string { return "JSON_EXTRACT(JSON_ARRAY(" + g.JSON(3) + "), '$[0]')" }

// JSON returns an argument for MySQL's JSON functions, with at most depth levels of objects and arrays. Its
// values have the types of JSON, and decimal, temporal and binary types. A TIME has less than 32 hours,
// because MySQL 8.0 and 8.4 change longer ones.
func (g *Generator) JSON(depth int) string {
	if depth == 0 || g.IntN(4) == 0 {
		return Pick(g, "NULL", "TRUE", "FALSE", g.double(), g.double(), g.text(g.IntN(9)), g.text(g.length(200)),
			fmt.Sprintf("CAST(%d AS SIGNED)", int64(g.bits())>>g.IntN(64)),
			fmt.Sprintf("CAST(%d AS UNSIGNED)", g.bits()>>g.IntN(64)),
			fmt.Sprintf("CAST(%s%s.%s AS DECIMAL(20,4))", Pick(g, "0", "-1"), g.digits(g.IntN(12)), g.digits(4)),
			"DATE'2026-12-24'", "TIME'"+Pick(g, "", "-")+g.clock(32)+"'", "TIMESTAMP'1999-01-31 "+g.clock(24)+"'",
			"_binary "+g.bytes(g.IntN(130)))
	}
	name := Pick(g, "JSON_OBJECT", "JSON_ARRAY")
	var parts []string
	for range g.IntN(5) {
		if name == "JSON_OBJECT" {
			parts = append(parts, g.text(g.IntN(4)))
		}
		parts = append(parts, g.JSON(depth-1))
	}
	return name + "(" + strings.Join(parts, ",") + ")"
}
