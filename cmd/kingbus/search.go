package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/catalogue"
)

// search is answer for a request that may search the archive. It shows the progress on out, and
// waits as long as there is any.
func (c *client) search(ctx context.Context, out io.Writer, path string, body, v any) error {
	transport, ok := c.http.Transport.(*http.Transport)
	if !ok {
		return c.answer(ctx, path, body, v)
	}
	patience := transport.ResponseHeaderTimeout
	transport = transport.Clone()
	transport.ResponseHeaderTimeout = 0
	patient := &client{base: c.base, token: c.token, http: &http.Client{
		Transport: withProgressHeader{transport}, CheckRedirect: c.http.CheckRedirect,
	}}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := time.AfterFunc(patience, func() { cancel(fmt.Errorf("no response for %s", patience)) })
	defer limit.Stop()
	var mu sync.Mutex // the transport may still report after ctx has ended
	shown := newProgress(out, "")
	defer func() {
		cancel(nil)
		mu.Lock()
		defer mu.Unlock()
		shown.end()
	}()
	trace := &httptrace.ClientTrace{Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
		mu.Lock()
		defer mu.Unlock()
		if p, err := admin.ParseProgress(header.Get(admin.ProgressHeader)); err == nil && ctx.Err() == nil {
			limit.Reset(patience)
			showSearch(shown, p)
		}
		return nil
	}}
	return patient.answer(httptrace.WithClientTrace(ctx, trace), path, body, v)
}

func showSearch(shown *progress, p catalogue.Progress) {
	shown.show("searching "+printable(p.File)+" in the archive", p.Pos, p.Size)
}

// withProgressHeader asks for the progress of each request.
type withProgressHeader struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (w withProgressHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(admin.ProgressHeader, "1")
	return w.RoundTripper.RoundTrip(r)
}
