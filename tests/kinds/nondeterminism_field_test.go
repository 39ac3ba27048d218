package kinds_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

var serialNumbers atomic.Int64

type serialized struct{}

func (serialized) Apply(c *crate[int64], _ savepoint.Meta) error {
	c.Content = serialNumbers.Add(1)
	return nil
}

func TestNondeterminism_NamesField(t *testing.T) {
	for _, unrecorded := range []bool{false, true} {
		k := savepoint.Kind[crate[int64]]{Name: "crate", Unrecorded: unrecorded, Events: savepoint.Events[crate[int64]]{"numbered": serialized{}}}
		s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{}, k)
		dbtest.AppendAll(t, s, "g", serialized{})
		dbtest.Must(t)(s.Verify(t.Context(), "g"))
		assert.Equal(t, report.Nondeterminism{Count: 1, Kind: "crate", Event: "numbered", Field: "Content"}, s.DB().Stats().Nondeterminism)
	}
}
