package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/advice"
	"github.com/liap-tui/savepoint/internal/sentinel"
)

// Clients and servers of other releases rely on these indexes.
func TestToRemote_Indexes(t *testing.T) {
	for err, want := range map[error][]int{
		sentinel.ErrNotFound:    {15},
		sentinel.ErrDeleted:     {15, 16},
		sentinel.ErrNoPoint:     {17},
		sentinel.ErrCompacted:   {18},
		sentinel.ErrQuarantined: {19},
		advice.ErrSalvage:       {20},
		advice.ErrKeyStore:      {21},
	} {
		assert.Equal(t, want, toRemote(err).Is, "%v", err)
	}
}
