package projection

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Env is what a Registry needs from its database.
type Env struct {
	Notes notes.Store
	Tasks *task.Group
	// Position returns the saved position of a projection. One that is corrupt, or belongs to
	// another timeline of the database, counts as 0.
	Position func(ctx context.Context, name string) (uint64, error)
	// SavePosition checks and encodes the position of a projection, and calls store to write it.
	SavePosition func(ctx context.Context, name string, pos uint64, store func(context.Context, []byte) error) error
	// Last returns the position of the latest durable write.
	Last func(ctx context.Context) (uint64, error)
	// RollingBack reports whether a kind has been rolled back for an older release.
	RollingBack func() bool

	Shared       bool          // other processes may run the same projections
	RetainUnread time.Duration // see savepoint.Options
}

// A Registry keeps track of the projections of one database, whether or not they are running. It
// is safe for concurrent use.
type Registry struct {
	env Env
	statuses
	runners

	cuts      cutsCache
	onErasure sync.Map // the keys are of type *erasureHook
}

// New returns the Registry of a database.
func New(env Env) *Registry { return &Registry{env: env} }

// listSpec describes a list that is discarded if it is corrupt, because it would otherwise block
// Purge, retention and all projections for good.
func listSpec(name string) notes.Spec {
	return notes.Spec{Name: name, What: "metadata that tracks projections", IfCorrupt: notes.Discard,
		Effect: "restart the projections, and rebuild any that had not read all records yet; the machines' records are not affected"}
}

var enrolledNote = notes.Declare[[]enrolled](listSpec(record.NoteProjections))

// enrolled is the stored entry for a projection that project.Run has been called for. The
// projection's position is stored separately, in PositionNote.
type enrolled struct {
	Name     []byte // not necessarily UTF-8
	Timeline int64  // the Time of the latest timelineStart that it has been told about

	Goal    uint64        // retention is waiting for the projection to get here; 0 if it is not
	Since   time.Duration // when the wait began, on a retainer.Clock
	Expired bool          // the wait has exceeded Env.RetainUnread
	At      uint64        // the position of the projection when the wait expired
}

// PositionNote holds the encoded position of a named reader of the feed.
var PositionNote = notes.Declare[[]byte](notes.Spec{Name: record.NoteFeed, What: "the position of a feed reader", Encoding: notes.Raw, IfCorrupt: notes.Fail})

func indexOf(all []enrolled, name string) int {
	return slices.IndexFunc(all, func(p enrolled) bool { return string(p.Name) == name })
}

// Enroll adds a name to the list of projections.
func (r *Registry) Enroll(ctx context.Context, name string) error {
	return enrolledNote.Update(ctx, r.env.Notes, func(all *[]enrolled) error {
		if indexOf(*all, name) < 0 {
			*all = append(*all, enrolled{Name: []byte(name)})
		}
		return nil
	})
}

// positions returns the saved position of each enrolled projection.
func (r *Registry) positions(ctx context.Context) (map[string]uint64, error) {
	r.SaveDeferred(ctx)
	all, err := enrolledNote.Read(ctx, r.env.Notes)
	if err != nil {
		return nil, err
	}
	positions := make(map[string]uint64, len(all))
	for _, p := range all {
		if positions[string(p.Name)], err = r.env.Position(ctx, string(p.Name)); err != nil {
			return nil, err
		}
	}
	return positions, nil
}
