package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
)

// TestTails asks for the tail of every change after later ones were committed during a full copy.
func TestTails(t *testing.T) {
	changes := []struct {
		pos  uint64
		edit bool
		want tail
	}{
		{5, false, tailUnknown}, // repeated from the previous Open
		{5, false, tailUnknown}, // the notes that Open writes
		{5, false, tailUnknown}, // a note
		{6, false, tailRecord},
		{6, false, tailRecord},
		{6, true, tailEdit},
		{6, false, tailEdit},
		{7, false, tailRecord},
		{8, true, tailEdit}, // a record and an edit in one group
	}
	all := tails{enabled: true}
	for i, c := range changes {
		all.add(&engine.Change{Number: uint64(i + 1), Pos: c.pos, Edit: c.edit}, 1)
	}
	for i, c := range changes {
		assert.Equal(t, c.want, all.after(uint64(i+1)), "change %d", i+1)
	}
	assert.Equal(t, tailUnknown, all.after(uint64(len(changes)+1)))
}
