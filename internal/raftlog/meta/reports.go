package meta

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
)

// Reports are what the nodes of a cluster report to each other, twice a second. A report is a JSON
// object. Each of its fields is a Section, which belongs to one part of the node. Until that part has
// started, the section is missing. The zero value is ready to use.
type Reports struct {
	Now func() time.Time // nil = time.Now

	mu       sync.Mutex
	own      map[string]func() any // replaced as a whole, as are watchers
	watchers map[string]func(node string, b json.RawMessage)
	received map[string]map[string]received // by node and section
	parsed   map[string]parsed              // the last report of each node
}

type parsed struct {
	text     string
	sections map[string]json.RawMessage
}

type received struct {
	value json.RawMessage
	at    time.Time // zero: the node's last report did not have the section
}

// reportAge is how long a report is valid.
const reportAge = 5 * time.Second

// Own returns this node's report.
func (r *Reports) Own() json.RawMessage {
	r.mu.Lock()
	own := r.own
	r.mu.Unlock()
	report := append(make([]byte, 0, 2048), '{')
	for _, name := range slices.Sorted(maps.Keys(own)) {
		value := own[name]()
		if v := reflect.ValueOf(value); v.Kind() == reflect.Pointer && v.IsNil() { // most sections, most of the time
			continue
		}
		b, _ := json.Marshal(value) // cannot fail
		if len(b) == 0 || string(b) == "null" || string(b) == "{}" {
			continue
		}
		if len(report) > 1 {
			report = append(report, ',')
		}
		report = append(append(strconv.AppendQuote(report, name), ':'), b...)
	}
	return append(report, '}')
}

// Receive stores the report of another node.
func (r *Reports) Receive(node string, report json.RawMessage) error {
	sections, err := r.split(node, report)
	if err != nil {
		return err
	}
	now := r.now()
	r.mu.Lock()
	all := map[string]received{}
	for name, was := range r.received[node] {
		all[name] = received{value: was.value}
	}
	for name, b := range sections {
		all[name] = received{b, now}
	}
	if r.received == nil {
		r.received = map[string]map[string]received{}
	}
	r.received[node] = all
	watchers := r.watchers
	r.mu.Unlock()
	for name, watch := range watchers {
		watch(node, sections[name])
	}
	return nil
}

// split returns the sections of a report. An idle node sends the same report each time.
func (r *Reports) split(node string, report json.RawMessage) (map[string]json.RawMessage, error) {
	r.mu.Lock()
	last, known := r.parsed[node]
	r.mu.Unlock()
	if known && last.text == string(report) {
		return last.sections, nil
	}
	next := parsed{text: string(report)}
	if err := json.Unmarshal(report, &next.sections); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parsed = with(r.parsed, node, next)
	return next.sections, nil
}

func (r *Reports) now() time.Time {
	if r.Now != nil {
		return r.Now()
	}
	return time.Now()
}

// Section is a part of the reports. T is its type in JSON.
type Section[T any] struct {
	reports *Reports
	name    string
	shared  *atomic.Pointer[decoded[T]] // see Shared
}

// decoded is a value, and its text in a report.
type decoded[T any] struct {
	text  json.RawMessage
	value T
	ok    bool
}

// NewSection returns the section with a name. To report something in it, call Report. It panics
// if package formats does not declare the name.
func NewSection[T any](r *Reports, name string) Section[T] {
	if err := formats.Check(formats.Report, name); err != nil {
		panic(err)
	}
	return Section[T]{reports: r, name: name}
}

// Shared returns the section with a cache of the last value of Of and All. It is for a section that one node
// reports, and that is read often. Callers must not change the values.
func (s Section[T]) Shared() Section[T] {
	s.shared = new(atomic.Pointer[decoded[T]])
	return s
}

func (s Section[T]) decode(text json.RawMessage) (T, bool) {
	if s.shared == nil {
		return decode[T](text)
	}
	d := s.shared.Load()
	if d == nil || !bytes.Equal(d.text, text) {
		d = &decoded[T]{text: text}
		d.value, d.ok = decode[T](text)
		s.shared.Store(d)
	}
	return d.value, d.ok
}

// Report adds the section to the reports of this node. own returns the present value, and must not
// block. If it is nil or empty, the report does not have the section.
func (s Section[T]) Report(own func() T) {
	s.reports.mu.Lock()
	defer s.reports.mu.Unlock()
	s.reports.own = with(s.reports.own, s.name, func() any { return own() })
}

// Watch calls f with each report of another node. If the report does not have the section, value is
// the zero value. f must not block.
func (s Section[T]) Watch(f func(node string, value T)) {
	s.reports.mu.Lock()
	defer s.reports.mu.Unlock()
	s.reports.watchers = with(s.reports.watchers, s.name, func(node string, b json.RawMessage) {
		value, _ := decode[T](b)
		f(node, value)
	})
}

// with returns a copy of a map with one more entry.
func with[V any](m map[string]V, name string, value V) map[string]V {
	out := make(map[string]V, len(m)+1)
	maps.Copy(out, m)
	out[name] = value
	return out
}

// Of returns what a node reports now. ok is false if it reports nothing.
func (s Section[T]) Of(node string) (value T, ok bool) {
	if last := s.last(node); s.reports.fresh(last) {
		return s.decode(last.value)
	}
	return value, false
}

// Last returns what a node has last reported, however long ago.
func (s Section[T]) Last(node string) (value T, ok bool) { return decode[T](s.last(node).value) }

// All returns what the other nodes report now, by node.
func (s Section[T]) All() map[string]T {
	s.reports.mu.Lock()
	nodes := maps.Clone(s.reports.received)
	s.reports.mu.Unlock()
	out := map[string]T{}
	for node := range nodes {
		if value, ok := s.Of(node); ok {
			out[node] = value
		}
	}
	return out
}

func (s Section[T]) last(node string) received {
	s.reports.mu.Lock()
	defer s.reports.mu.Unlock()
	return s.reports.received[node][s.name]
}

func (r *Reports) fresh(last received) bool { return r.now().Sub(last.at) <= reportAge }

// decode returns false if a node of another version reports something else.
func decode[T any](b json.RawMessage) (value T, ok bool) {
	if len(b) == 0 || json.Unmarshal(b, &value) != nil {
		var none T
		return none, false
	}
	return value, true
}
