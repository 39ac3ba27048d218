package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// Each peer stores appends, and still holds everything that it
// acknowledged after it is reopened.
func TestPeers(t *testing.T) {
	const machines, events = 7, 12
	load, err := workload.New("games", machines, events)
	require.NoError(t, err)
	for _, p := range All() {
		t.Run(p.Name, func(t *testing.T) {
			dir := t.TempDir()
			s, err := p.Open(dir, load)
			require.NoError(t, err)
			var first []*Append
			for m := range machines {
				first = append(first, &Append{Number: m, Seq: 1})
			}
			require.NoError(t, s.Batch(first))
			for _, a := range first {
				require.NoError(t, a.Err)
			}
			var pending []Pending
			for seq := uint64(2); seq <= events; seq++ {
				for m := range machines {
					w, err := s.Start(&Append{Number: m, Seq: seq})
					require.NoError(t, err)
					pending = append(pending, w)
				}
			}
			for _, w := range pending {
				require.NoError(t, w.Wait())
			}
			require.NoError(t, s.Close())

			s, err = p.Open(dir, load)
			require.NoError(t, err)
			c, ok := s.(Counter)
			require.True(t, ok)
			n, err := c.Count()
			require.NoError(t, err)
			require.EqualValues(t, machines*events, n)
			require.NoError(t, append1(s, &Append{Number: 3, Seq: events + 1}), "the next event")
			require.NoError(t, s.Close())
		})
	}
}

func append1(s Store, a *Append) error {
	w, err := s.Start(a)
	if err != nil {
		return err
	}
	return w.Wait()
}
