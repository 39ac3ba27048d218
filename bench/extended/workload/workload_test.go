package workload

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNew(t *testing.T) {
	const machines, events = 20, 30
	for _, name := range Ways {
		t.Run(name, func(t *testing.T) {
			l, err := New(name, machines, events)
			require.NoError(t, err)
			require.Equal(t, machines, l.Machines())
			event, first := l.Rules().Event(3, 1)
			again, restarts := l.Rules().Event(3, events+1)
			require.Equal(t, event, again, "a list starts again after its end")
			require.True(t, first && restarts)
		})
	}
}
