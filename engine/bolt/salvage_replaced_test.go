//go:build slow

package bolt

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// The records of a ring that Open has replaced stay in free pages. A salvage must not take them for
// writes that are still to be checkpointed.
func TestSalvage_AfterReplacedJournal(t *testing.T) {
	small := journalConfigs["Small"]
	larger := config{journalBytes: 1 << 20}
	adopting := func(c config) config { c.adoptCopy = true; return c }
	for name, c := range map[string]struct {
		loseState bool
		opens     []config
	}{
		"not adopted, no journal":        {opens: []config{{}}},
		"adopted, journal":               {opens: []config{adopting(small)}},
		"adopted, no journal":            {opens: []config{adopting(config{})}},
		"adopted, journal only later":    {opens: []config{adopting(config{}), larger}},
		"lost state, no journal":         {loseState: true, opens: []config{{}}},
		"lost state, journal":            {loseState: true, opens: []config{small}},
		"lost state, journal that grows": {loseState: true, opens: []config{larger}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "game.db")
			e, err := openWith(path, small)
			require.NoError(t, err)
			for i := range 30 {
				require.NoError(t, commitSteps(e, stepOf(libraryWrite(machineName(i), 1))))
			}
			require.NoError(t, e.Close())
			if c.loseState {
				change(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Counters).Delete(buckets.JournalStateKey) })
			}
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			path = write(t, file)
			for i, o := range c.opens {
				e, err = openWith(path, o)
				require.NoError(t, err)
				if i == len(c.opens)-1 {
					var purges []engine.Write
					for i := 1; i < 30; i++ {
						w := libraryWrite(machineName(i), 1)
						purges = append(purges, engine.Write{Machine: w.Machine, Kind: w.Kind, Expect: w.Seq, Purge: true})
					}
					require.NoError(t, commitSteps(e, stepOf(purges...)))
					require.EqualValues(t, 1, e.counts.machines.Load())
				}
				require.NoError(t, e.Close())
			}
			to := filepath.Join(t.TempDir(), "new.db")
			_, err = SalvageFile(t.Context(), path, to, SalvageOptions{})
			require.NoError(t, err)
			require.EqualValues(t, 1, openAt(t, to, config{}).counts.machines.Load(), "machines after the salvage of an intact file")
		})
	}
}
