package rehearsal

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
)

// manifestNote is the name of the note that only an extract has.
const manifestNote = "extract"

// A Manifest is what an extract knows about its source, apart from the machines in play. An older
// or newer release reads it, so fields may only be added.
type Manifest struct {
	Counts   []engine.Count      // of all machines, including the finished ones
	Unsteady map[string][]string // events that are not deterministic, by the stored name of their kind
	Omitted  []Omission
}

// An Omission is a machine in play that the server itself cannot load.
type Omission struct{ Kind, ID, Why string }

// ReadManifest returns the manifest of an extract, or nil if e is an ordinary database.
func ReadManifest(ctx context.Context, e engine.Engine) (*Manifest, error) {
	b, err := e.Note(ctx, manifestNote)
	if b == nil || err != nil {
		return nil, err
	}
	m := new(Manifest)
	if err := codec.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decode the manifest of the extract file: %w", err)
	}
	return m, nil
}

// WithSourceCounts returns an engine that is like e, except that an extract reports the counts of
// its source. Register then rejects a release that lacks a version or phase of finished machines.
func WithSourceCounts(e engine.Engine) engine.Engine { return sourceCounts{e} }

type sourceCounts struct{ engine.Engine }

func (e sourceCounts) Counts(ctx context.Context) ([]engine.Count, error) {
	// A file whose notes are corrupt must still be readable. Rehearse reports the error.
	if m, _ := ReadManifest(ctx, e.Engine); m != nil {
		return m.Counts, nil
	}
	return e.Engine.Counts(ctx)
}
