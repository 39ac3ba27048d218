package catalog

import (
	"context"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// endingsNotes hold the sorted final phases of each kind. They are separate from the kind's own note,
// in which earlier releases reject an unknown field.
var endingsNotes = notes.Declare[[]string](notes.Spec{Name: record.NoteEndings, What: "the list of final phases", IfCorrupt: notes.Ignore})

// StoreFinal stores the kind's final phases, if they have changed.
func (k *Kind) StoreFinal(ctx context.Context) error {
	return endingsNotes.Of(k.Stored).Update(ctx, k.catalog.Notes, func(phases *[]string) error {
		*phases = k.finalPhases()
		return nil
	})
}

// StoredFinal returns the phases that StoreFinal has stored. Releases up to 0.7.0 stored them only
// with the playSet of a large kind, so it falls back to that.
func (k *Kind) StoredFinal(ctx context.Context) ([]string, error) {
	phases, err := endingsNotes.Of(k.Stored).Read(ctx, k.catalog.Notes)
	if len(phases) > 0 || err != nil {
		return phases, err
	}
	note, _, _, err := k.readPlayNotes(ctx)
	return note.Final, err
}
