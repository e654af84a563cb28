package operations

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/test/kit/rig"
)

// monitor asks the nodes from a host of its own. It learns nothing from a node that is cut off.
type monitor struct{ nodes []*api.Client }

const scrapeInterval = 5 * time.Second

func newMonitor(x *site) *monitor {
	m := &monitor{}
	for _, name := range nodeNames {
		n := x.cluster.Nodes[name]
		token, err := keys.ReadToken(n.TokenFile())
		must(x.t, err)
		transport := n.Client.Transport.(*http.Transport).Clone()
		transport.TLSHandshakeTimeout = scrapeInterval
		transport.DialContext = func(_ context.Context, network, _ string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(x.t.Context(), scrapeInterval)
			defer cancel()
			return x.hosts.All[monitorHost].Dial(ctx, network, fmt.Sprint(x.hosts.LookUp(name), ":", n.AdminPort))
		}
		x.t.Cleanup(transport.CloseIdleConnections)
		m.nodes = append(m.nodes, api.NewClient(api.Config{
			URL: fmt.Sprint("https://", name, ":", n.AdminPort), Token: token, Transport: transport,
			Patience: scrapeInterval,
		}))
	}
	return m
}

// askAll returns the response of each node, or the zero value if it has none in time.
func askAll[T any](ctx context.Context, m *monitor, ask func(context.Context, *api.Client) (T, error)) []T {
	ctx, cancel := context.WithTimeout(ctx, scrapeInterval-time.Second)
	defer cancel()
	responses := make([]T, len(m.nodes))
	var requests sync.WaitGroup
	for i, n := range m.nodes {
		requests.Go(func() {
			if response, err := ask(ctx, n); err == nil {
				responses[i] = response
			}
		})
	}
	requests.Wait()
	return responses
}

// status returns the status of the newest leader, or else that of any node.
func (m *monitor) status(ctx context.Context) (best api.Status, found bool) {
	all := askAll(ctx, m, func(ctx context.Context, n *api.Client) (*api.Status, error) {
		s, err := api.OpGetStatus.Call(ctx, n)
		return &s, err
	})
	for _, s := range all {
		if s != nil && (!found || s.Node.Leader && s.Node.Term >= best.Node.Term) {
			best, found = *s, true
		}
	}
	return best, found
}

// recording has the metrics of the nodes at each scrapeInterval.
type recording struct {
	start time.Time

	mu      sync.Mutex
	scrapes [][]string // by time and node; "" if the scrape has failed
}

// scrape waits until the next scrape is due, and records it.
func (m *monitor) scrape(ctx context.Context, r *recording) {
	rig.Pause(ctx, time.Until(r.start.Add(time.Duration(len(r.all()))*scrapeInterval)))
	texts := askAll(ctx, m, func(ctx context.Context, n *api.Client) (string, error) {
		text, err := api.OpGetMetrics.Call(ctx, n)
		return string(text), err
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() == nil {
		r.scrapes = append(r.scrapes, texts)
	}
}

func (r *recording) all() [][]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.scrapes)
}
