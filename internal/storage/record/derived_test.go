package record

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDerived(t *testing.T) {
	for _, labels := range [][]string{nil, {}, {"ann", "bob"}} {
		h := Head{Version: 1, Phase: "done", Labels: []string{"old"}, Derived: &Derived{Version: 2, Phase: "over", Labels: labels}}
		var got Head
		require.NoError(t, got.Parse(h.Append(nil, "key"), "key"))
		assert.Equal(t, h, got)
		assert.True(t, h.Derived.Equal(got.Derived))

		got.Follow(&Envelope{Name: "moved", Version: 1}, 10)
		assert.Nil(t, got.Derived, "a record makes it obsolete")
	}
	assert.False(t, (&Derived{}).Equal(&Derived{Labels: []string{}}), "unknown labels differ from none")
	assert.Nil(t, parseDerived([]byte{2, 9, 'x'}))
	assert.Equal(t, 1, fieldDerived%2, "older releases must skip the field")
}
