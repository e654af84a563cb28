package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/test/kit/seed"
)

var update = flag.Bool("update", false, "write testdata/v1 again: only while no release has this format")

// goldenKey is the private key for testdata/v1.
const goldenKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"

// TestGolden opens an archive of format 1. It has three whole files in different forms, an open file, and
// settings.
func TestGolden(t *testing.T) {
	key, err := age.ParseX25519Identity(goldenKey)
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		writeGolden(t, key)
	}
	a := refreshed(t, Config{Store: openStore(t, absolute(t, "testdata/v1")), Identities: []age.Identity{key}})
	b := newBinlogs()
	files := a.Files()
	if len(files) != 4 || !files[3].Open || !a.Readable() {
		t.Fatalf("readable %t: %s", a.Readable(), summary(files))
	}
	for i, f := range files {
		before := b.Executed.Clone()
		data := b.file(100, 2000, 30)
		if f.Name != fmt.Sprintf("binlog.%06d", i+1) || f.Size != uint64(len(data)) {
			t.Errorf("%+v", f)
		}
		if !f.Open &&
			(!f.Ended.Equal(ended) || f.Source != origin || !f.Previous.Unpack().Equal(before) ||
				f.Written.Unix() != int64(b.Time)) {
			t.Errorf("%+v", f)
		}
		if got, _, err := readFile(t.Context(), a, f, 0); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes, %v", f.Name, len(got), err)
		}
		if err := a.Verify(t.Context(), f); err != nil {
			t.Error(err)
		}
	}
	if o, err := a.Owner(t.Context()); err != nil || o != goldenOwner {
		t.Errorf("%+v, %v", o, err)
	}
	if s, err := a.Settings(t.Context()); err != nil || !reflect.DeepEqual(s, goldenSettings) {
		t.Errorf("%+v, %v", s, err)
	}
}

func absolute(t *testing.T, name string) string {
	t.Helper()
	name, err := filepath.Abs(name)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

var (
	goldenOwner = Owner{
		Version:    1,
		Generation: 1,
		ClusterID:  1<<63 + 5,
		ServerID:   100,
		ServerUUID: "0b7a4b3c-5d44-4c56-9f0e-1a2b3c4d5e6f",
		Began:      ended,
	}
	goldenSettings = meta.Settings{
		Revision: 311, Values: map[string]json.RawMessage{"slot/a": json.RawMessage(`{"b":1}`)},
	}
)

func writeGolden(t *testing.T, key *age.X25519Identity) {
	if err := os.RemoveAll("testdata/v1"); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll("testdata/v1", 0o755); err != nil {
		t.Fatal(err)
	}
	c := Config{Store: openStore(t, absolute(t, "testdata/v1"))}
	if _, err := New(c).Claim(t.Context(), goldenOwner); err != nil {
		t.Fatal(err)
	}
	b := newBinlogs()
	putFile(t, New(c), "binlog.000001", b.file(100, 2000, 30))
	c.Compression = Zstd
	putFile(t, New(c), "binlog.000002", b.file(100, 2000, 30))
	c.Recipients = []age.Recipient{key.Recipient()}
	a := New(c)
	putFile(t, a, "binlog.000003", b.file(100, 2000, 30))
	data := b.file(100, 2000, 30)
	for _, span := range []Span{{0, b.ends[1]}, {b.ends[1], b.ends[3]}} {
		if err := a.PutPart(
			t.Context(),
			writer,
			"binlog.000004",
			span,
			bytes.NewReader(data[span.From:span.To]),
		); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Save(t.Context(), writer, Saved{Settings: goldenSettings}); err != nil {
		t.Fatal(err)
	}
}

// TestPageNames checks that docs/format/archive.md describes every field of the JSON.
func TestPageNames(t *testing.T) {
	page, err := os.ReadFile("../../../docs/format/archive.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []any{
		File{}, Source{}, Frame{}, FrameIndex{}, tablelist.List{}, tablelist.Statement{}, Owner{}, savedSettings{},
	} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(v)) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name != "" && name != "-" && !strings.Contains(string(page), "`"+name+"`") {
				t.Errorf("the page does not have %s of %T", name, v)
			}
		}
	}
}

// TestPure checks that a description follows from the file alone.
func TestPure(t *testing.T) {
	random := regexp.MustCompile(`-[a-z0-9]{8}"|"checksum": .*`) // the checksum covers the random name
	var last string
	for range 2 {
		m := newMemory()
		putFile(t, New(Config{Store: m, Compression: Zstd}), "binlog.000001", newBinlogs().file(100, 20<<20, 5))
		text := random.ReplaceAllString(string(m.objects[described{"binlog.000001", 1}.object()]), `"`)
		text = regexp.MustCompile(`-[a-z0-9]{8}\.zst`).ReplaceAllString(text, ".zst")
		if last != "" && text != last {
			t.Errorf("%s\ninstead of\n%s", text, last)
		}
		last = text
	}
}

func TestSettings(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	m := newMemory()
	c := Config{Store: m}
	if err := New(c).Save(t.Context(), writer, Saved{}); !errors.Is(err, ErrNoRecipient) ||
		len(m.objects) > 0 {
		t.Errorf("settings without a recipient: %v", err)
	}
	c.Recipients = []age.Recipient{key.Recipient()}
	if _, err := New(c).Settings(t.Context()); !errors.Is(err, ErrNoSettings) {
		t.Errorf("no settings: %v", err)
	}
	for _, revision := range []uint64{9, 10, 100} {
		s := meta.Settings{
			Revision: revision,
			Values:   map[string]json.RawMessage{"account/root": json.RawMessage(`{"password":"secret"}`)},
		}
		if err := New(c).Save(t.Context(), writer, Saved{Settings: s}); err != nil {
			t.Fatal(err)
		}
	}
	if len(m.objects) != 1 {
		t.Errorf("%d objects", len(m.objects))
	}
	for name, data := range m.objects {
		if bytes.Contains(data, []byte("secret")) {
			t.Errorf("%s is not encrypted", name)
		}
	}
	for _, ids := range [][]age.Identity{nil, {other}} {
		c.Identities = ids
		if _, err := New(c).Settings(t.Context()); !errors.Is(err, ErrNoIdentity) ||
			!strings.Contains(err.Error(), "--archive-identity-file") {
			t.Errorf("%d identities: %v", len(ids), err)
		}
	}
	c.Identities = []age.Identity{other, key}
	if s, err := New(c).Settings(t.Context()); err != nil || s.Revision != 100 || len(s.Values) != 1 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestReadable(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	c := Config{Store: newMemory(), Recipients: []age.Recipient{key.Recipient()}}
	data := newBinlogs().file(10)
	putPart := func() {
		if err := New(
			c,
		).PutPart(
			t.Context(),
			writer,
			"binlog.000001",
			Span{0, uint64(len(data))},
			bytes.NewReader(data),
		); err != nil {
			t.Fatal(err)
		}
	}
	for _, put := range []func(){putPart, func() { putFile(t, New(c), "binlog.000001", data) }} {
		put()
		for _, try := range []struct {
			identities []age.Identity
			want       bool
		}{{nil, false}, {[]age.Identity{other}, false}, {[]age.Identity{other, key}, true}} {
			a := refreshed(t, Config{Store: c.Store, Identities: try.identities})
			if a.Readable() != try.want {
				t.Errorf("%d identities: readable %t", len(try.identities), a.Readable())
			}
			if _, _, err := readFile(
				t.Context(),
				a,
				a.Files()[0],
				0,
			); try.want != (err == nil) ||
				err != nil && !errors.Is(err, ErrNoIdentity) {
				t.Errorf("%d identities: %v", len(try.identities), err)
			}
		}
	}
	c.Recipients = nil
	putFile(t, New(c), "binlog.000002", data)
	if a := refreshed(t, c); !a.Readable() {
		t.Error("the newest file is not encrypted")
	}
}

func TestClean(t *testing.T) {
	m := newMemory()
	c := Config{Store: m}
	a, b := New(c), newBinlogs()
	data := b.file(10, 20)
	f := putFile(t, a, "binlog.000001", data)
	part := func(name string) {
		if err := a.PutPart(
			t.Context(),
			writer,
			name,
			Span{0, b.ends[1]},
			bytes.NewReader(data[:b.ends[1]]),
		); err != nil {
			t.Fatal(err)
		}
	}
	part("binlog.000002")
	want := len(m.objects)
	part("binlog.000001") // an old leader was late
	left, _ := parseContents(f.Object)
	m.objects[strings.TrimSuffix(left.object(), describes)+"-t9-n2-aaaaaaaa"] = []byte(
		"an upload without a description",
	)
	m.objects["binlog/README"] = []byte("of somebody else")
	for _, age := range []int{1 << 60, 0} {
		if err := a.clean(t.Context(), time.Duration(age)); err != nil {
			t.Fatal(err)
		}
		if age > 0 && len(m.objects) != want+2 || age == 0 && len(m.objects) != want+1 {
			t.Errorf("age %d: %d objects left instead of %d", age, len(m.objects), want)
		}
	}
	if err := a.Verify(t.Context(), f); err != nil {
		t.Error(err)
	}
}

// TestForeign checks that kingbus does not mix its files with others.
func TestForeign(t *testing.T) {
	for _, object := range []string{
		"photo.jpg", "backup/2026/full.xb", "binlog/0000000001-binlog.000001.g1.json", "cluster/x",
	} {
		m := newMemory()
		m.objects[object] = []byte("x")
		_, err := New(Config{Store: m}).Claim(t.Context(), Owner{ClusterID: 1, ServerUUID: "u"})
		if err == nil || !strings.Contains(err.Error(), object) || len(m.objects) != 1 {
			t.Errorf("%s: %v", object, err)
		}
	}
}

// TestWriters checks several writers that put the same file at once.
func TestWriters(t *testing.T) {
	m := newMemory()
	data := newBinlogs().file(10, 20)
	errs := make(chan error)
	for i := range 8 {
		go func() {
			w := Writer{1, uint64(i), fmt.Sprint("n", i)}
			f, err := New(
				Config{Store: m},
			).PutFile(
				t.Context(),
				w,
				"binlog.000001",
				ended,
				origin,
				bytes.NewReader(data),
			)
			if err == nil && f.Size != uint64(len(data)) {
				err = fmt.Errorf("%+v", f)
			}
			errs <- err
		}()
	}
	for range 8 {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	if len(m.objects) != 2 {
		t.Errorf("%d objects", len(m.objects))
	}
	data = newBinlogs().file(10, 21)
	_, err := New(Config{Store: m}).PutFile(t.Context(), writer, "binlog.000001", ended, origin, bytes.NewReader(data))
	if conflict := new(ConflictError); !errors.As(err, &conflict) || len(m.objects) != 2 {
		t.Errorf("other contents: %d objects, %v", len(m.objects), err)
	}
}

// TestBadBodies checks that nothing is stored of what is no binlog file.
func TestBadBodies(t *testing.T) {
	good := newBinlogs().file(1000, 20)
	random := seed.Rand(t)
	for i := range 200 {
		bad := bytes.Clone(good)
		at := random.IntN(len(good))
		switch i % 3 {
		case 0:
			bad = bad[:at]
		case 1:
			bad[at] ^= byte(1 + random.IntN(255))
		case 2:
			bad = append(bad[:at:at], good[at+1:]...)
		}
		m := newMemory()
		f, err := New(
			Config{Store: m, Compression: Zstd},
		).PutFile(
			t.Context(),
			writer,
			"binlog.000001",
			ended,
			origin,
			bytes.NewReader(bad),
		)
		if err == nil && i%3 == 0 && f.Size == uint64(at) { // cut at a boundary
			continue
		}
		if err == nil || len(m.objects) > 0 {
			t.Errorf("change %d at %d: %d objects, %v", i%3, at, len(m.objects), err)
		}
	}
}

func FuzzDescription(f *testing.F) {
	paths, err := filepath.Glob("testdata/v1/binlog/*.json")
	if err != nil || len(paths) == 0 {
		f.Fatal(paths, err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text, []byte("contents"), uint64(100))
	}
	f.Fuzz(func(t *testing.T, text, contents []byte, pos uint64) {
		m := newMemory()
		m.objects["binlog/0000000001-binlog.000001.g1.json"] = text
		a := New(Config{Store: m})
		_ = a.Refresh(t.Context()) // most inputs are damaged
		for _, file := range a.Files() {
			m.objects[file.Object] = contents
			if _, from, err := readFile(t.Context(), a, file, pos); err == nil && from > pos {
				t.Errorf("read from %d instead of %d", from, pos)
			}
		}
	})
}

// FuzzContents reads hostile contents in all forms.
func FuzzContents(f *testing.F) {
	key, err := age.ParseX25519Identity(goldenKey)
	if err != nil {
		f.Fatal(err)
	}
	err = filepath.WalkDir("testdata/v1", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		f.Add(data, uint16(0), uint8(len(path)))
		f.Add(data, uint16(700), uint8(3))
		return err
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte, offset uint16, form uint8) {
		m := newMemory()
		m.objects["x"] = data
		c := content{object: "x", size: int64(len(data))}
		if form&1 != 0 {
			c.compression = Zstd
		}
		if form&2 != 0 {
			c.encryption = Age
		}
		const length = 1 << 20
		a := New(Config{Store: m, Identities: []age.Identity{key}})
		if int64(offset) > c.size {
			return
		}
		r, err := a.contents(t.Context(), c, int64(offset), length)
		if err != nil {
			return
		}
		var got bytes.Buffer
		if n, err := got.ReadFrom(r); err == nil && n != length || n > length {
			t.Errorf("%d bytes, %v", n, err)
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
}

func FuzzNames(f *testing.F) {
	for _, name := range []string{
		"binlog/0000000001-binlog.000001.g1.json", "binlog/0000000001-binlog.000001.g1-t3-n1-abcdefgh.zst.age",
		"parts/0000000004-binlog.000004/0000000000000000-0000000000000337.g1-t3-n1-abcdefgh.zst",
		"cluster/0000000001.json",
		"parts/0000000004-binlog.000004/5-4.g1-t3-n1", "binlog/0000000001-a.g1-t1-b.000001.g1-t3-x.000001.g2-t1",
	} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if d, ok := parseDescribed(name); ok && d.object() != name {
			t.Errorf("%q is the description %+v", name, d)
		}
		if p, ok := parsePart(name); ok && (p.span.From >= p.span.To || p.generation < 1) {
			t.Errorf("%q is the part %+v", name, p)
		}
		if d, ok := parseContents(name); ok {
			if _, ok := parseDescribed(d.object()); !ok {
				t.Errorf("%q belongs to %+v", name, d)
			}
		}
		if n, ok := parseOwnerObject(name); ok && ownerObject(n) != name {
			t.Errorf("%q is generation %d", name, n)
		}
	})
}

// FuzzScan reads a hostile binlog file.
func FuzzScan(f *testing.F) {
	f.Add(newBinlogs().file(10, 200))
	f.Add([]byte("\xfebin"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var out bytes.Buffer
		file, err := newScanner(bytes.NewReader(data), &out, func(uint64) error { return nil }).scan()
		if err == nil && (file.Size != uint64(len(data)) || !bytes.Equal(out.Bytes(), data)) {
			t.Errorf("%d bytes instead of %d", out.Len(), len(data))
		}
	})
}
