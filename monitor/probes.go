package monitor

import (
	"net/http"
	"slices"

	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/report"
)

// ReadinessHandler returns a handler for a load balancer or a readiness probe. It responds like
// [HealthHandler], but with status 503 only while a database cannot serve moves:
//
//   - it has stopped writing, a commit hangs, or its database server is unreachable;
//   - it has lost the lease of its backup, or a strict backup cannot confirm that lease;
//   - the writes of all machines are failing, as on a full disk. The probe fails once at least ten
//     writes, and more than half of all writes, have failed in the last minute or two. It succeeds
//     again when a write succeeds, or after 10 seconds without a write, so that players can come
//     back and try.
//
// Other problems, such as a stalled backup or a corrupt game, appear only in the body. So do the
// reasons that the application adds under names of its own. Closing a database, as a handover does,
// does not fail the probe.
func ReadinessHandler(databases ...Database) http.Handler {
	return probe(databases, func(_ int, h *report.Health) bool {
		return failing(h, "stopped", "hangs", "unavailable", "backup_lease", "failed_commits")
	})
}

// LivenessHandler returns a handler for a liveness probe. It responds like [HealthHandler], but
// with status 503 only if a restart would help, because a database has permanently stopped writing.
//
// A restart does not fix a full or hanging disk, or an unreachable database server, and writes
// resume without one. Nor does a restart help a server that has lost the lease of its backup:
// another server has taken over, and an operator should look at the file. Closing a database does
// not fail the probe.
func LivenessHandler(databases ...Database) http.Handler {
	return probe(databases, func(i int, h *report.Health) bool {
		if !failing(h, "stopped") {
			return false
		}
		s := databases[i].Stats()
		return s.Stopped != nil && health.RestartHelps(&s)
	})
}

// failing reports whether h is failing for one of the named reasons.
func failing(h *report.Health, names ...string) bool {
	return slices.ContainsFunc(h.Reasons, func(r report.HealthReason) bool {
		return r.Status == report.Failing && slices.Contains(names, r.What)
	})
}
