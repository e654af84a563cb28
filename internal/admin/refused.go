package admin

import (
	"log/slog"
	"sync"
	"time"
)

// refusal is the reason why a client was refused before its request was handled.
type refusal string

const (
	refusedConnection  refusal = "connections"
	refusedToken       refusal = "token"
	refusedCertificate refusal = "certificate"
	refusedNothing     refusal = "nothing"
)

// refusedEvery is the shortest time between two log lines about refusals with the same reason.
// Refused clients must not be able to fill the log.
const refusedEvery = time.Minute

// refusals counts and logs refusals by reason. Create it with newRefusals.
type refusals struct {
	log *slog.Logger
	now func() time.Time

	mu    sync.Mutex
	kinds []refusedKind
}

type refusedKind struct {
	why        refusal
	says, next string // message and next step for the log
	count      uint64
	logged     uint64    // count at the last log line
	at         time.Time // time of the last log line
}

func newRefusals(log *slog.Logger, now func() time.Time) *refusals {
	return &refusals{log: log, now: now, kinds: []refusedKind{
		{
			why:  refusedConnection,
			says: "HTTP API connection closed: too many connections",
			next: "find the clients that keep connections open",
		},
		{
			why:  refusedToken,
			says: "HTTP API request with a wrong token",
			next: "if the client is yours, give it a token from `kingbus token create`, or the one from " +
				"--admin-token-file; otherwise block it",
		},
		{
			why:  refusedCertificate,
			says: "HTTP API request with a revoked or expired certificate",
			next: "if the client is yours, give it a certificate that is signed by --admin-tls-ca",
		},
		{why: refusedNothing, says: "HTTP API request without a token or certificate"},
	}}
}

// note counts a refused client.
func (r *refusals) note(why refusal, from string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.kinds {
		k := &r.kinds[i]
		if k.why != why {
			continue
		}
		k.count++
		if now := r.now(); k.at.IsZero() || now.Sub(k.at) >= refusedEvery {
			attributes := []any{"from", from, "count", k.count - k.logged}
			if k.next != "" {
				attributes = append(attributes, "next_step", k.next)
			}
			r.log.Warn(k.says, attributes...)
			k.at, k.logged = now, k.count
		}
	}
}

// each calls give with the count for each reason.
func (r *refusals) each(give func(value float64, labels ...string)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.kinds {
		give(float64(r.kinds[i].count), string(r.kinds[i].why))
	}
}
