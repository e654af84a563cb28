package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kingbus/internal/admin/api"
	"kingbus/internal/port/primaryproxy"
)

func (s *Server) listConnections(r *http.Request) (api.Connections, error) {
	filter, err := api.ConnectionFilterOf(r.URL.Query())
	if err != nil {
		return api.Connections{}, &failure{code: api.CodeBadRequest, err: err}
	}
	return s.connections(r.Context(), filter), nil
}

func (s *Server) connections(ctx context.Context, filter api.ConnectionFilter) api.Connections {
	out := api.Connections{Nodes: []api.NodeConnections{}}
	if s.cfg.Connections != nil {
		out.Nodes = s.cfg.Connections(ctx, filter)
	}
	out.Now = time.Now().UTC()
	return out
}

// port sends the metrics of primary-listen. A node without it has none.
func (m *scrape) port() {
	var p primaryproxy.Status
	if m.Port != nil {
		p = *m.Port
	}
	send := func(kind prometheus.ValueType, name, help string, value float64) {
		m.send(kind, "primary_"+name, help, nil, func(give giver) {
			if m.Port != nil {
				give(value)
			}
		})
	}
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	send(gauge, "connections", "Connections of applications that primary-listen forwards now.", float64(p.Connections))
	send(gauge, "connections_limit", "Connections that primary-listen can forward at the same time.", float64(p.Limit))
	send(counter, "connections_forwarded_total", "Connections that primary-listen has forwarded to the source.",
		float64(p.Forwarded))
	m.send(counter, "primary_connections_refused_total",
		"Connections that primary-listen has not forwarded. docs/primary-listen.md explains the reasons.",
		[]string{"reason"}, func(give giver) {
			for reason, n := range p.Refused {
				give(float64(n), reason)
			}
		})
	send(counter, "responses_held_total", "Responses of the source that have waited for a check.", float64(p.Held))
	send(counter, "responses_held_seconds_total", "Total time for which responses have waited for a check.",
		p.HeldSeconds)
	send(counter, "responses_dropped_total",
		"Delayed responses whose connection was closed, because kingbus may lack their commit.", float64(p.Dropped))
	send(gauge, "responses_holding", "Responses that wait for a check now.", float64(p.Holding))
	send(gauge, "responses_holding_seconds", "The longest wait of a response that waits now.", p.HoldingSeconds)
}
