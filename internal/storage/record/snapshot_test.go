package record

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSnapshot_ADeletionEndsALife(t *testing.T) {
	for _, c := range []struct {
		deleted      bool
		stored, want uint64
	}{{false, 0, 0}, {true, 0, 1}, {true, 2, 2}} {
		s := Snapshot{Deleted: c.deleted, Life: c.stored}
		var got Snapshot
		require.NoError(t, got.Parse(s.Append(nil, "owner"), "owner"))
		assert.Equal(t, c.want, got.Life, "%+v", c)
	}
}
