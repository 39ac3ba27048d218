package admin

import (
	"encoding/gob"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// Clients and servers of other releases rely on these indexes, and on the name of a repair's result.
func TestToRemote_Indexes(t *testing.T) {
	for err, want := range map[error][]int{
		errs.ErrNotFound:    {15},
		errs.ErrDeleted:     {15, 16},
		errs.ErrNoPoint:     {17},
		errs.ErrCompacted:   {18},
		errs.ErrQuarantined: {19},
		errs.ErrSalvage:     {20},
		errs.ErrKeyStore:    {21},
		errs.ErrOtherRules:  {17, 22},
	} {
		assert.Equal(t, want, toRemote(err).Is, "%v", err)
	}

	register()
	var sent strings.Builder
	require.NoError(t, gob.NewEncoder(&sent).Encode(frame{Value: repair.Result{}}))
	assert.True(t, strings.Contains(sent.String(), "github.com/liap-tui/savepoint/internal/repair.Result"))
}
