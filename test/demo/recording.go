package demo

import (
	"encoding/xml"
	"fmt"
	"os"
	"strings"
	"time"
)

// A recording is an SVG that plays what a terminal showed. It needs no script and no other file, so
// a Markdown page can show it as an image: the frames lie below each other, and a window moves down
// by one frame a second.
const (
	recordColumns = 80
	recordRows    = 27
	recordEvery   = time.Second // a frame
	recordHold    = 6           // number of frames for which the last one is shown

	cellWidth, cellHeight = 7.8, 17 // pixels, with a font of 13
	recordMargin          = 14
)

// openSVG begins a file with the colours of a terminal. It needs the width, the height, and more
// styles.
const openSVG = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" xml:space="preserve">
<style>
text{font:13px ui-monospace,Menlo,Consolas,monospace;fill:#d0d7de;white-space:pre}
.n{fill:#f2cc60}.e{fill:#7ee787}
%[3]s</style>
<rect width="100%%" height="100%%" rx="8" fill="#0d1117"/>
`

// writeLine writes text into a row, from a column on.
func writeLine(b *strings.Builder, row, column int, class, text string) {
	at := ""
	if column > 0 {
		at = fmt.Sprintf(` x="%.0f"`, float64(column)*cellWidth)
	}
	fmt.Fprintf(b, `<text%s y="%d"%s>`, at, (row+1)*cellHeight-4, class)
	_ = xml.EscapeText(b, []byte(text)) // into memory
	b.WriteString("</text>\n")
}

// recording collects the frames.
type recording struct {
	lines  []string   // lines that scroll, the newest at the end; at most as many as a frame has
	frames [][]string // each with at most recordRows lines
	last   time.Time  // when the last frame was taken
}

// print adds text that scrolls.
func (r *recording) print(text string) {
	r.lines = append(r.lines, strings.Split(text, "\n")...)
	r.lines = r.lines[max(0, len(r.lines)-recordRows):]
}

// draw shows the block at the bottom. It takes a frame if the last one is old enough.
func (r *recording) draw(block []string, now time.Time) {
	if now.Sub(r.last) < recordEvery {
		return
	}
	r.last = now
	r.take(block)
}

func (r *recording) take(block []string) {
	frame := append(append([]string{}, r.lines...), block...)
	frame = frame[max(0, len(frame)-recordRows):]
	for i, line := range frame {
		frame[i] = strings.TrimRight(cut(line, recordColumns), " ")
	}
	r.frames = append(r.frames, frame)
}

// svg returns the file.
func (r *recording) svg() string {
	var b strings.Builder
	width, height := int(recordColumns*cellWidth)+2*recordMargin, recordRows*cellHeight+2*recordMargin
	shown := len(r.frames) + recordHold - 1
	fmt.Fprintf(
		&b,
		openSVG,
		width,
		height,
		fmt.Sprintf(`#frames{animation:play %[1]ds steps(%[1]d) infinite}
@keyframes play{to{transform:translateY(-%[2]dpx)}}
`, shown, shown*height),
	)
	b.WriteString("<g id=\"frames\">\n")
	for i, frame := range r.frames {
		id := ""
		if i == len(r.frames)-1 {
			id = ` id="last"`
		}
		fmt.Fprintf(&b, "<g%s transform=\"translate(%d,%d)\">\n", id, recordMargin, i*height+recordMargin)
		for row, line := range frame {
			if line == "" {
				continue
			}
			writeLine(&b, row, 0, class(line), line)
		}
		b.WriteString("</g>\n")
	}
	for i := 1; i < recordHold; i++ {
		fmt.Fprintf(&b, "<use href=\"#last\" y=\"%d\"/>\n", i*height)
	}
	b.WriteString("</g>\n</svg>\n")
	return b.String()
}

// class returns the style of a line. Events and results are highlighted.
func class(line string) string {
	switch {
	case strings.HasPrefix(line, "EQUAL"):
		return ` class="e"`
	case len(line) > 6 && line[1] == ':' && line[4:6] == "  ": // the time of a notice
		return ` class="n"`
	}
	return ""
}

// save writes the file.
func (r *recording) save(path string) error {
	r.take(nil)
	if err := os.WriteFile(path, []byte(r.svg()), 0o644); err != nil {
		return fmt.Errorf("write the recording: %w", err)
	}
	return nil
}
