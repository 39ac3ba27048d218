package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/errs"
)

// Clients and servers of other releases rely on these indexes.
func TestToRemote_Indexes(t *testing.T) {
	for err, want := range map[error][]int{
		errs.ErrNotFound:    {15},
		errs.ErrDeleted:     {15, 16},
		errs.ErrNoPoint:     {17},
		errs.ErrCompacted:   {18},
		errs.ErrQuarantined: {19},
		errs.ErrSalvage:     {20},
		errs.ErrKeyStore:    {21},
	} {
		assert.Equal(t, want, toRemote(err).Is, "%v", err)
	}
}
