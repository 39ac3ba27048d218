// Package outdated tracks the machines that a server cannot read because another server of a shared
// database, which runs a newer release, has written to them.
package outdated

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/report"
)

// Err marks the error of a call that a newer server can serve. Only at the public API does such an
// error also match ErrUnavailable, which background work would take for an outage of the database.
var Err = errors.New("this server is outdated: send the call again, to a server of the newer release")

// Is reports whether err is marked with Err.
func Is(err error) bool { return errors.Is(err, Err) }

// IsAbout reports whether [Tracker.Mark] has marked err for the given machine.
func IsAbout(err error, kind, id string) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.kind == kind && m.id == id
}

type marked struct {
	error
	kind, id string
}

func (m *marked) Unwrap() error { return m.error }

const (
	recheckEvery = time.Second
	maxMachines  = 1024 // per kind; another one is added by its next failure once there is room
)

// A Check reports whether a machine still needs the newer release.
type Check func(context.Context) (bool, error)

// A Tracker knows for which kinds the server is outdated.
type Tracker struct {
	tasks *task.Group
	log   *slog.Logger

	mu    sync.Mutex
	kinds map[string]map[string]Check // by kind and ID; each kind has a running watch
}

// NewTracker returns a Tracker of a server that is up to date.
func NewTracker(tasks *task.Group, log *slog.Logger) *Tracker {
	return &Tracker{tasks: tasks, log: log, kinds: map[string]map[string]Check{}}
}

// Mark records that a machine needs the newer release until still reports false. It returns why,
// marked with Err.
func (t *Tracker) Mark(kind, id string, why error, still Check) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kinds[kind] == nil {
		t.kinds[kind] = map[string]Check{}
		t.log.Warn("this server is outdated: it leaves the machines that a newer release has written to, with their timers and records, to the servers of that release", "kind", kind, "error", why)
		t.tasks.Go("watch for a rollback", func(ctx context.Context) { t.watch(ctx, kind) })
	}
	if len(t.kinds[kind]) < maxMachines {
		t.kinds[kind][id] = still
	}
	return &marked{fmt.Errorf("%w: %w", Err, why), kind, id}
}

// watch returns once none of a kind's machines needs the newer release.
func (t *Tracker) watch(ctx context.Context, kind string) {
	id, still := t.next(kind, "")
	for pace.Rest(ctx, recheckEvery) == nil {
		for {
			if newer, err := still(ctx); newer || err != nil {
				break
			}
			id, still = t.next(kind, id)
			if still == nil {
				t.log.Info("this server is no longer outdated", "kind", kind)
				return
			}
		}
	}
}

// next forgets the machine done and returns another one. If there is none, it forgets the kind.
func (t *Tracker) next(kind, done string) (id string, still Check) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.kinds[kind], done)
	for id, still := range t.kinds[kind] {
		return id, still
	}
	delete(t.kinds, kind)
	return "", nil
}

// Reasons returns the Tracker's part of the database's health.
func (t *Tracker) Reasons() []report.HealthReason {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.kinds) == 0 {
		return nil
	}
	return []report.HealthReason{{Status: report.Degraded, What: "outdated", Text: fmt.Sprintf(
		"this server cannot read the machines of %q that a newer release has written to: finish the deploy, or roll it back", slices.Sorted(maps.Keys(t.kinds)))}}
}
