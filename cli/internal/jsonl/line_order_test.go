package jsonl

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestLine_OrderOfFields(t *testing.T) {
	const joint, transaction = `"joint":false`, `"transaction":"5c1e09b2d47a3f68/2"`
	for _, fields := range []string{joint + "," + transaction, transaction + "," + joint} {
		var l Line
		require.NoError(t, l.parse([]byte(`{"id":"a","event":"e",`+fields+`}`), LimitsOf(&savepoint.Options{})))
		assert.True(t, l.Joint, fields)
	}
}
