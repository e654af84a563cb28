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
		source  string // see sawSource
	}
}

const (
	streamPath = "/console/stream"
	liveEvery  = time.Second
	// serversEvery is how often the managed servers are asked, and serversWait how long a request
	// waits for them.
	serversEvery = 5 * time.Second
	serversWait  = 2 * time.Second
	// maxPages limits the open pages.
	maxPages = 200
	// lateCommits is how many seconds the commits may need from the leader to this node.
	lateCommits = 5
)

// managed returns the managed servers. If they were not seen a moment ago, it asks them again, and
// waits at most serversWait for that.
func (l *live) managed() []switchover.Listed {
	if done := l.askServers(); done != nil {
		select {
		case <-done:
		case <-time.After(serversWait):
		}
	}
	return l.lastServers()
}

func (l *live) lastServers() []switchover.Listed {
	l.servers.Lock()
	defer l.servers.Unlock()
	return l.servers.list
}

// askServers begins to ask the managed servers if that is due, and returns nil if not. All pages get
// the result, so it does not depend on the request of one of them.
func (l *live) askServers() (done chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.servers.Lock()
	defer l.servers.Unlock()
	now := l.s.cfg.Now()
	if l.closed || l.servers.looking || now.Sub(l.servers.at) < serversEvery {
		return nil
	}
	l.servers.at, l.servers.looking, done = now, true, make(chan struct{})
	l.tasks.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(l.s.stopping, changeTime) // as for a dry run
		defer cancel()
		found, err := l.s.cfg.Servers.List(ctx)
		l.servers.Lock()
		defer l.servers.Unlock()
		if l.servers.looking = false; err == nil {
			l.servers.list = found
		}
	})
	return done
}

// sawSource makes managed ask the servers again if the source is another one, is lost, or is back.
func (l *live) sawSource(s SourceSummary) {
	l.servers.Lock()
	defer l.servers.Unlock()
	now := fmt.Sprint(s.Address, s.Alive)
	if l.servers.source != "" && l.servers.source != now {
		l.servers.at = time.Time{}
	}
	l.servers.source = now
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
	last := l.s.cfg.Now().Unix() - lateCommits
	for {
		message := l.message(&last)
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
		l.askServers() // its result comes with a later message
		select {
		case <-l.s.stopping.Done():
		case <-time.After(liveEvery):
		}
	}
}

// message returns two server-sent events: the topology as HTML, and the commits after last as JSON.
func (l *live) message(last *int64) []byte {
	var out, page bytes.Buffer
	view := newOverview(l.s.topology(l.lastServers()), l.s.history(0))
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
	// A carriage return in the name of a client would end a line of the event.
	event("topology", bytes.ReplaceAll(page.Bytes(), []byte("\r"), []byte("&#13;")))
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
