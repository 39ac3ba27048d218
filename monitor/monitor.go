// Package monitor provides HTTP handlers for readiness and liveness probes, alerts and Prometheus.
package monitor

import (
	"encoding/json"
	"net/http"
	"sync"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/report"
)

// Database is the part of *savepoint.DB that the handlers use.
type Database interface {
	metrics.Source
	Health() report.Health
}

// HealthHandler returns a handler that reports the health of the databases. It responds with status
// 200 while the health of every database is good or degraded. It responds with 503 if any database
// is failing, which means that an operator should be called. The body is a JSON object that maps
// the path of each database to its health status and the reasons for that status. The handler
// accepts GET and HEAD.
//
// The handler responds within 100 ms even if a remote database server, such as PostgreSQL, is
// unreachable. It then reports the reason "unavailable".
//
// Use it for alerts. A failing database may still serve every move, so route players by
// [ReadinessHandler], and restart the server by [LivenessHandler].
func HealthHandler(databases ...Database) http.Handler {
	return probe(databases, func(_ int, h *report.Health) bool { return h.Status == report.Failing })
}

// probe returns a handler that reports the health of the databases, with status 503 if fails
// returns true for the index and the health of any of them.
func probe(databases []Database, fails func(int, *report.Health) bool) http.Handler {
	return get(func(w http.ResponseWriter) error {
		status, all := http.StatusOK, map[string]healthJSON{}
		found := make([]report.Health, len(databases))
		var asked sync.WaitGroup
		for i, db := range databases {
			asked.Go(func() { found[i] = db.Health() }) // an unreachable database server delays the call
		}
		asked.Wait()
		for i, name := range metricset.LabelsOf(databases) {
			h := found[i]
			if fails(i, &h) {
				status = http.StatusServiceUnavailable
			}
			all[name] = healthOf(&h)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		return json.NewEncoder(w).Encode(all)
	})
}

// MetricsHandler returns a handler that serves the metrics of the databases to Prometheus. It
// accepts GET and HEAD.
func MetricsHandler(databases ...Database) http.Handler {
	sources := make([]metrics.Source, len(databases))
	for i, db := range databases {
		sources[i] = db
	}
	return get(func(w http.ResponseWriter) error {
		w.Header().Set("Content-Type", metrics.ContentType)
		return metrics.WritePrometheus(w, sources...)
	})
}

// get returns a handler for GET and HEAD. It ignores an error from write, which means that the
// client has disconnected.
func get(write func(http.ResponseWriter) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "use GET", http.StatusMethodNotAllowed)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		_ = write(w)
	})
}

// healthJSON is the JSON form of report.Health.
type healthJSON struct {
	Status           report.HealthStatus `json:"status"`
	Reasons          []reason            `json:"reasons"`
	DiskFullHours    float64             `json:"disk_full_hours,omitempty"`
	QueueFullSeconds float64             `json:"queue_full_seconds,omitempty"`
	Unavailable      float64             `json:"unavailable_seconds,omitempty"`
}

type reason struct {
	Status report.HealthStatus `json:"status"`
	What   string              `json:"what"`
	Text   string              `json:"text"`
}

func healthOf(h *report.Health) healthJSON {
	out := healthJSON{Status: h.Status, Reasons: []reason{}, DiskFullHours: h.DiskFull.Hours(), QueueFullSeconds: h.QueueFull.Seconds(), Unavailable: h.Unavailable.Seconds()}
	for _, r := range h.Reasons {
		out.Reasons = append(out.Reasons, reason(r))
	}
	return out
}
