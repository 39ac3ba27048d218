package postgres_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestLoad_Changed removes records of a machine between two pages of a Load. The Load must fail
// with ErrChanged instead of returning a mix of two states.
func TestLoad_Changed(t *testing.T) {
	const events = 1500 // several pages
	for what, change := range map[string]engine.Write{
		"trimmed": {Seq: events, TrimTo: events - 1, Token: [16]byte{2}},
		"purged":  {Purge: true},
	} {
		t.Run(what, func(t *testing.T) {
			e := open(t, postgres.Options{Shard: newShard()})
			defer e.Close()
			write := func(w engine.Write) {
				w.Machine, w.Kind = "m", 1
				out := make([]engine.Result, 1)
				require.NoError(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
				require.NoError(t, out[0].Err)
			}
			first := engine.Write{Seq: events, Token: [16]byte{1}}
			for range events {
				first.Events = append(first.Events, engine.Event{Bytes: []byte("x")})
			}
			write(first)
			n := 0
			_, err := e.Load(t.Context(), "m", engine.LoadRange{Events: true, To: engine.All}, func(engine.Item) error {
				if n++; n == 1 {
					change.Expect = events
					write(change)
				}
				return nil
			})
			require.ErrorIs(t, err, engine.ErrChanged)
			require.Less(t, n, events)
		})
	}
}
