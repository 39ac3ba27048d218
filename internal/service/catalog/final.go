package catalog

import (
	"context"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// endingsNotes hold the sorted final phases of each kind.
var endingsNotes = notes.Declare[[]string](notes.Spec{Name: record.NoteEndings, What: "the list of final phases", IfCorrupt: notes.Ignore})

// StoreFinal stores the kind's final phases, if they have changed.
func (k *Kind) StoreFinal(ctx context.Context) error {
	return endingsNotes.Of(k.Stored).Update(ctx, k.catalog.Notes, func(phases *[]string) error {
		*phases = k.FinalPhases()
		return nil
	})
}

// StoredFinal returns the phases that StoreFinal has stored. If there are none, it returns those
// of the stored playSet, which is the only place where a file of 0.7.0 or earlier has them.
func (k *Kind) StoredFinal(ctx context.Context) ([]string, error) {
	phases, err := endingsNotes.Of(k.Stored).Read(ctx, k.catalog.Notes)
	if len(phases) > 0 || err != nil {
		return phases, err
	}
	note, _, _, err := k.readPlayNotes(ctx)
	return note.Final, err
}
