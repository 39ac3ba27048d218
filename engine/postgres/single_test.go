package postgres_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestCommit_OneRecord appends single records with a Memo, for which the engine has a dedicated
// statement. It must detect conflicts as the other statements do, and keep the counts correct.
func TestCommit_OneRecord(t *testing.T) {
	e := open(t, postgres.Options{Shard: newShard()})
	defer e.Close()
	var mine, others engine.Memo
	add := func(memo *engine.Memo, expect uint64, was, token byte, phase string) (engine.Result, error) {
		w := engine.Write{Machine: "m", Expect: expect, Was: [16]byte{was}, Seq: expect + 1, Token: [16]byte{token}, Kind: 1, Phase: phase, Memo: memo, Events: []engine.Event{{Bytes: []byte{token}}}}
		out := make([]engine.Result, 1)
		err := e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out)
		return out[0], err
	}
	for _, c := range []struct {
		memo               *engine.Memo
		expect             uint64
		was, token         byte
		phase              string
		conflict, sameSeqs bool
	}{
		{&mine, 0, 0, 1, "a", false, false},
		{&mine, 1, 1, 2, "a", false, false},
		{&mine, 1, 0, 3, "a", true, false},
		{&mine, 3, 0, 3, "a", true, false},
		{&mine, 2, 9, 3, "a", true, true},
		{&mine, 2, 2, 3, "a", false, false},
		{&others, 3, 3, 4, "b", false, false},
		{&mine, 4, 4, 5, "a", false, false}, // this Memo does not know about phase b
		{&mine, 5, 5, 6, "c", false, false},
		{&mine, 6, 0, 7, "c", false, false}, // without a token to compare
	} {
		out, err := add(c.memo, c.expect, c.was, c.token, c.phase)
		require.NoError(t, err)
		if c.conflict {
			var conflict *engine.Conflict
			require.ErrorAs(t, out.Err, &conflict, "%+v", c)
			require.Equal(t, c.sameSeqs, conflict.Other, "%+v", c)
			continue
		}
		require.NoError(t, out.Err, "%+v", c)
		require.Equal(t, []uint64{c.expect + 1}, out.Pos, "%+v", c)
		counts, err := e.Counts(t.Context())
		require.NoError(t, err)
		require.Equal(t, []engine.Count{{Kind: 1, Phase: c.phase, Machines: 1}}, counts, "%+v", c)
	}
}
