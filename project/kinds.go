package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/projection"
)

const (
	registerWait = 30 * time.Second // for a kind to be registered
	documentWait = 5 * time.Second  // for the first Register, before records are delivered as documents
	registerPoll = 20 * time.Millisecond
)

var errUnregistered = errors.New("not registered")

// takesDocuments reports whether the handler receives events as documents instead of Go types. That
// is the case if the application has registered no kind at all, even after a wait of documentWait.
func (r *run) takesDocuments() bool {
	r.documents = r.documents && len(r.source.Kinds()) == 0
	return r.documents
}

// awaitListed waits until every kind in Options.Kinds is registered. Until a renamed kind is
// registered, its records carry the former name, so the projection would wrongly ignore them.
func (r *run) awaitListed(ctx context.Context) error {
	for _, kind := range r.Kinds {
		registered, err := r.await(ctx, kind, func(time.Duration) bool {
			_, ok := r.source.Kinds()[kind]
			return ok
		})
		if !registered {
			return cmp.Or(err, fmt.Errorf("Options.Kinds lists %q, which is still not registered after waiting %v: register it, or correct the name", kind, registerWait))
		}
	}
	return nil
}

// awaitKind waits for the kind of a record to be registered. It returns errReread if the record can
// now be read again and delivered, and errUnregistered if the wait timed out. It waits only once
// for each kind.
func (r *run) awaitKind(ctx context.Context, kind string) error {
	if !r.absent[kind] {
		ready, err := r.await(ctx, kind, func(waited time.Duration) bool {
			r.documents = waited >= documentWait
			return r.takesDocuments() || r.source.Registered(kind)
		})
		if err != nil {
			return err
		}
		r.absent[kind] = !ready
	}
	if r.documents {
		r.Logger.Warn("no kind is registered, so a projection receives documents (maps and slices) instead of typed events: register the kinds before project.Run")
	}
	if r.documents || r.source.Registered(kind) {
		return errReread
	}
	return fmt.Errorf("kind %q is %w: register it, or skip its records with Options.Kinds or Options.Aside", kind, errUnregistered)
}

// await waits for a kind to be registered, by polling ready until it returns true or registerWait
// has passed. It returns whether ready returned true. The wait is reported in the log and in
// DB.Health.
func (r *run) await(ctx context.Context, kind string, ready func(waited time.Duration) bool) (bool, error) {
	if ready(0) {
		return true, nil
	}
	r.Logger.Warn("a projection is waiting for a kind to be registered", "kind", kind, "limit", registerWait)
	r.stalled(fmt.Errorf("waiting for kind %q to be registered", kind))
	defer r.progressed()
	for began := time.Now(); time.Since(began) < registerWait; {
		if err := pace.Rest(ctx, registerPoll); err != nil {
			return false, err
		}
		if ready(time.Since(began)) {
			return true, nil
		}
	}
	return false, nil
}

// leaderboardPackage declares the states of a leaderboard's kinds, whatever their names are. It
// imports this package.
const leaderboardPackage = "github.com/liap-tui/savepoint/project/leaderboard"

// reportEventless reports the kinds whose writes the projection cannot see because they store no
// events. It reports each such kind once per Run. A leaderboard's kinds only hold results of other
// records, so they are reported only if Options.Kinds lists them.
func (r *run) reportEventless(ctx context.Context) error {
	for kind, k := range r.source.Kinds() {
		if k.KeepsEvents || r.eventless[kind] || !r.reads(kind) {
			continue
		}
		if len(r.Kinds) == 0 && k.State.PkgPath() == leaderboardPackage {
			continue
		}
		why := fmt.Errorf("%w: kind %q keeps no events because its strategy is SnapshotOnly, so a projection cannot see its writes: use another strategy, or omit the kind from Options.Kinds", savepoint.ErrUnsupported, kind)
		if r.Aside == nil && len(r.Kinds) == 0 { // the projection may well be about other kinds
			r.source.Report(func(s *projection.Status) { s.Eventless = kind })
		} else if err := r.setAside(ctx, savepoint.AnyRecord{Meta: savepoint.Meta{Kind: kind}}, why); err != nil {
			return err
		}
		r.Logger.Warn("a projection cannot see a kind that stores no events, so its results omit that kind's writes", "error", why)
		r.eventless[kind] = true
	}
	return nil
}
