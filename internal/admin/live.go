package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"kingbus/internal/console"
	"kingbus/internal/switchover"
)

// live sends the state to all open pages of the console, once a second. It works only while a page is open,
// and does so once for all of them.
type live struct {
	s *Server

	mu      sync.Mutex
	pages   map[chan []byte]struct{}
	running bool           // run feeds the pages, and looks for new ones before it ends
	closed  bool           // the server stops, so add starts nothing
	tasks   sync.WaitGroup // the goroutines

	servers struct { // the managed servers, as they were last seen
		sync.Mutex
		at      time.Time
		looking bool
		list    []switchover.Listed
	}
}

const (
	liveEvery = time.Second
	// serversEvery is how often the managed servers are asked, and serversTime how long they may take.
	serversEvery = 5 * time.Second
	serversTime  = 4 * time.Second
	// maxPages limits the open pages.
	maxPages = 200
)

// managed returns the managed servers. If they were seen a moment ago, it does not ask them again.
func (l *live) managed(ctx context.Context) []switchover.Listed {
	l.servers.Lock()
	old := l.s.cfg.Now().Sub(l.servers.at) >= serversEvery
	list, look := l.servers.list, old && !l.servers.looking
	l.servers.looking = l.servers.looking || look
	l.servers.Unlock()
	if !look {
		return list
	}
	found, err := l.s.cfg.Servers.List(ctx)
	l.servers.Lock()
	defer l.servers.Unlock()
	if l.servers.looking = false; err == nil {
		l.servers.list = found
	}
	l.servers.at = l.s.cfg.Now()
	return l.servers.list
}

// add adds a page. It returns nil if there are too many, or if the server stops.
func (l *live) add() chan []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pages) >= maxPages || l.closed {
		return nil
	}
	if l.pages == nil {
		l.pages = map[chan []byte]struct{}{}
	}
	c := make(chan []byte, 1)
	if l.pages[c] = struct{}{}; !l.running {
		l.running = true
		l.tasks.Go(l.run)
	}
	return c
}

// close waits until nothing uses the parts of the node any more, or until ctx is done. The server must be
// stopping.
func (l *live) close(ctx context.Context) {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		l.tasks.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

func (l *live) remove(c chan []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pages, c)
}

// run sends messages until no page is open.
func (l *live) run() {
	last, before := l.s.cfg.Now().Unix(), look{}
	for {
		l.tasks.Go(func() { // its result comes with a later message
			ctx, cancel := context.WithTimeout(l.s.stopping, serversTime)
			defer cancel()
			l.managed(ctx)
		})
		message := l.message(&last, &before)
		l.mu.Lock()
		if len(l.pages) == 0 || l.s.stopping.Err() != nil {
			l.running = false
			l.mu.Unlock()
			return
		}
		for c := range l.pages {
			select {
			case <-c: // the page is slow, and misses a message
			default:
			}
			c <- message
		}
		l.mu.Unlock()
		select {
		case <-l.s.stopping.Done():
		case <-time.After(liveEvery):
		}
	}
}

// message returns two server-sent events: the topology as HTML, and the commits after last as JSON.
func (l *live) message(last *int64, before *look) []byte {
	l.servers.Lock()
	servers := l.servers.list
	l.servers.Unlock()
	var out, page bytes.Buffer
	t := l.s.topology(servers)
	newest := before.again(&t)
	view := newOverview(t, l.s.history(0))
	view.before = newest
	if err := console.Write(&page, "topology", view); err != nil {
		l.s.cfg.Log.Error("cannot write a page of the console", "error", err)
	}
	event := func(name string, data []byte) {
		fmt.Fprintf(&out, "event: %s\n", name)
		for line := range bytes.Lines(data) {
			fmt.Fprintf(&out, "data: %s\n", bytes.TrimRight(line, "\r\n"))
		}
		out.WriteString("\n")
	}
	event("topology", page.Bytes())
	if seconds := l.s.history(*last); len(seconds) > 0 {
		*last = seconds[len(seconds)-1].At
		b, _ := json.Marshal(Commits{seconds}) // cannot fail
		event("commits", b)
	}
	return out.Bytes()
}

// stream sends the messages to one page.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) {
	c := s.live.add()
	if c == nil {
		w.Header().Set("Retry-After", "10")
		s.fail(w, fail(CodeBusy, fmt.Sprintf("%d pages are open already", maxPages)))
		return
	}
	defer s.live.remove(c)
	w.Header().Set("Content-Type", "text/event-stream")
	control := http.NewResponseController(w)
	for {
		select {
		case <-r.Context().Done():
			return
		case <-s.stopping.Done():
			return
		case message := <-c:
			if s.caller(r).rights == mayNothing { // the session has ended
				return
			}
			_ = control.SetWriteDeadline(time.Now().Add(stall)) // fails only in tests
			if _, err := w.Write(message); err != nil {
				return
			}
			if err := control.Flush(); err != nil {
				return
			}
		}
	}
}
