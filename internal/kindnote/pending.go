package kindnote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
)

// Pending holds the notes of kinds that have changed since they were stored. Each is stored
// right before the first write to a machine of its kind. So the file never names a shape
// that nothing is stored in, and Register does not refuse an older program for one.
type Pending struct {
	mu    sync.Mutex
	notes map[uint32]namedNote // by the number of the kind
}

// namedNote is an encoded note with the engine's name for it, and what it was before.
type namedNote struct {
	name       string
	old, value []byte
}

// Add keeps the changed note of the kind that the file has under a name.
func (u *Pending) Add(kind string, n *Note) error {
	b, err := codec.Marshal(n)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.notes == nil {
		u.notes = map[uint32]namedNote{}
	}
	u.notes[n.Number] = namedNote{Name(kind), n.encoded, b}
	return nil
}

// Store stores the notes of the kinds that steps write to. An error matches engine.ErrNothingStored:
// none of the steps was sent, and a note of which it is not known whether it is stored is read at the next write.
func (u *Pending) Store(ctx context.Context, eng engine.Engine, steps []engine.Step) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.notes) == 0 {
		return nil
	}
	for i := range steps {
		for j := range steps[i].Writes {
			if onlyDerives(&steps[i].Writes[j]) {
				continue
			}
			err := u.storeLocked(ctx, eng, eng.SwapNote, steps[i].Writes[j].Kind)
			switch {
			case errors.Is(err, engine.ErrInDoubt): // the note is, and no step
				return fmt.Errorf("%w: the note of the kind: %v", engine.ErrNothingStored, err)
			case err != nil:
				return fmt.Errorf("the note of the kind: %w", errors.Join(engine.ErrNothingStored, err))
			}
		}
	}
	return nil
}

// onlyDerives reports whether a write just caches derived values in a head. It stores nothing in a
// new shape, so it must not keep an older program from registering the kind.
func onlyDerives(w *engine.Write) bool {
	var h record.Head
	return w.Seq == w.Expect && len(w.Snapshots) == 0 && len(w.Restore) == 0 && h.Parse(w.Head, w.Machine) == nil && h.Derived != nil
}

// StoreKind stores the note of a kind if it has changed. The error matches ErrChanged if
// another process was first; the note has to be read again then.
func (u *Pending) StoreKind(ctx context.Context, eng engine.Engine, swap SwapFunc, number uint32) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	err := u.storeLocked(ctx, eng, swap, number)
	if err != nil {
		delete(u.notes, number)
	}
	return err
}

func (u *Pending) storeLocked(ctx context.Context, eng engine.Engine, swap SwapFunc, number uint32) error {
	n, there := u.notes[number]
	if !there {
		return nil
	}
	swapped, err := swap(ctx, n.name, n.old, n.value)
	if err == nil && !swapped || errors.Is(err, engine.ErrInDoubt) {
		have, readErr := eng.Note(ctx, n.name)
		switch {
		case readErr != nil:
			err = errors.Join(err, readErr)
		case bytes.Equal(have, n.value): // it is stored: by an earlier try, or by another process with the same program
			err = nil
		case err == nil:
			err = ErrChanged
		}
	}
	if err == nil {
		delete(u.notes, number)
	}
	return err
}

// SwapFunc is SwapNote of an engine.
type SwapFunc func(ctx context.Context, name string, old, value []byte) (bool, error)

// ErrChanged means that another process has changed the note of a kind since it was read.
var ErrChanged = errors.New("another process has registered the kind at the same time: open the database in one process, or set Options.Shared in all of them")
