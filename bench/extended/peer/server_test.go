package peer

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
)

// The comparison is fair only if all servers do the same work: they ignore a repeated key, list
// games by phase and by player, fire timers, tell watchers, and keep all that across a restart.
func TestServers_DoTheSameWork(t *testing.T) {
	for _, p := range Servers() {
		t.Run(p.Name, func(t *testing.T) {
			dir := t.TempDir()
			s, err := p.Serve(dir)
			require.NoError(t, err)
			play := func(id string, first, end int) {
				for n := first; n < end; n++ {
					m := cards.Move{Limit: time.Hour}
					if n == 0 {
						m.Players = []string{"ann", "bob", "cy", "di"}
					}
					require.NoError(t, s.Play(t.Context(), id, "ann", fmt.Sprint("key", n), m))
				}
			}
			play("open", 0, 1)
			play("playing", 0, 3)
			play("over", 0, cards.Length)
			require.NoError(t, s.Close())

			s, err = p.Serve(dir)
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Close()) }()
			for player, want := range map[string]string{"": "open", "bob": "playing"} {
				ids, err := s.Lobby(player)
				require.NoError(t, err)
				require.Equal(t, []string{want}, ids)
			}

			play("playing", 2, 3) // a retry
			var tricks []int
			err = s.Watch("playing", "0", func(table cards.Table) bool {
				tricks = append(tricks, len(table.Trick))
				if len(tricks) == 1 {
					hurried := cards.Move{Limit: 50 * time.Millisecond}
					require.NoError(t, s.Play(t.Context(), "playing", "cy", "hurried", hurried))
				}
				return table.Missed == 0
			})
			require.NoError(t, err)
			require.Equal(t, 2, tricks[0])
			require.Equal(t, 3, tricks[len(tricks)-1])
		})
	}
}
