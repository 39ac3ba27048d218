package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// TestTails asks for the tail of every change after later ones were committed during a full copy.
func TestTails(t *testing.T) {
	changes := []struct {
		pos  uint64
		edit bool
		want continuous.Tail
	}{
		{5, false, continuous.TailUnknown}, // repeated from the previous Open
		{5, false, continuous.TailUnknown}, // the notes that Open writes
		{5, false, continuous.TailUnknown}, // a note
		{6, false, continuous.TailRecord},
		{6, false, continuous.TailRecord},
		{6, true, continuous.TailEdit},
		{6, false, continuous.TailEdit},
		{7, false, continuous.TailRecord},
		{8, true, continuous.TailEdit}, // a record and an edit in one group
	}
	all := tails{enabled: true}
	for i, c := range changes {
		all.add(&engine.Change{Number: uint64(i + 1), Pos: c.pos, Edit: c.edit}, 1)
	}
	for i, c := range changes {
		assert.Equal(t, c.want, all.after(uint64(i+1)), "change %d", i+1)
	}
	assert.Equal(t, continuous.TailUnknown, all.after(uint64(len(changes)+1)))
}
