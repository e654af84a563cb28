package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"kingbus/internal/catalogue"
)

// ProgressHeader asks for the progress of a search in the archive, if a request has it with any
// value. The node then sends responses with status 102 before the final one. In these, the header
// has the value "POSITION SIZE FILE".
const ProgressHeader = "Kingbus-Progress"

// progressEvery is the least time before each response with status 102.
const progressEvery = time.Second

// searching is answered for a request that may search the archive. That can take any time if a file
// has no index. So the time limit begins again whenever more of the file has arrived.
func (s *Server) searching(do action) http.HandlerFunc {
	return s.limited(do, maxSetBody, whileProgress)
}

func whileProgress(ctx context.Context, w http.ResponseWriter, r *http.Request) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	limit := time.AfterFunc(changeTime, func() { cancel(context.DeadlineExceeded) })
	control, sent := http.NewResponseController(w), time.Now()
	var last catalogue.Progress
	ctx = catalogue.WithProgress(ctx, func(p catalogue.Progress) {
		if p == last {
			return
		}
		last = p
		limit.Reset(changeTime)
		_ = control.SetWriteDeadline(time.Now().Add(2 * changeTime)) // fails only in tests
		if r.Header.Get(ProgressHeader) == "" || time.Since(sent) < progressEvery {
			return
		}
		sent = time.Now()
		w.Header().Set(ProgressHeader, fmt.Sprintf("%d %d %s", p.Pos, p.Size, p.File))
		w.WriteHeader(http.StatusProcessing)
		w.Header().Del(ProgressHeader)
	})
	return ctx, func() {
		limit.Stop()
		cancel(nil)
	}
}

// ParseProgress parses the value of ProgressHeader in a response.
func ParseProgress(value string) (p catalogue.Progress, err error) {
	_, err = fmt.Sscanf(value, "%d %d %s", &p.Pos, &p.Size, &p.File)
	return p, err
}
