package etcdtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// TestCompaction_DuringLoad compacts the cluster's revision history in the middle of a Load. The
// Load continues, unless the machine was trimmed in the meantime.
func TestCompaction_DuringLoad(t *testing.T) {
	t.Parallel()
	own, err := startCluster(0)
	require.NoError(t, err)
	defer own.end()
	ctx, client := t.Context(), connect(t, own.addr)
	e, err := etcd.Open(ctx, client, etcd.Options{})
	require.NoError(t, err)
	defer e.Close()
	const events = 300
	for seq := range uint64(events) {
		require.NoError(t, store(ctx, e, "a", seq))
	}
	for _, newest := range []bool{false, true} {
		for _, trim := range []uint64{0, 1} {
			h, err := e.Load(ctx, "a", engine.LoadRange{}, nil)
			require.NoError(t, err)
			n := uint64(0)
			got, err := e.Load(ctx, "a", engine.LoadRange{Events: true, To: engine.All, Newest: newest}, func(it engine.Item) error {
				if n++; n == 1 {
					w := engine.Write{Machine: "a", Expect: h.Seq, Seq: h.Seq + 1, TrimTo: trim, Events: []engine.Event{{}}}
					out := make([]engine.Result, 1)
					require.NoError(t, e.Commit(ctx, []engine.Step{{Writes: []engine.Write{w}}}, out))
					require.NoError(t, out[0].Err)
					r, err := client.Get(ctx, "x")
					require.NoError(t, err)
					_, err = client.Compact(ctx, r.Header.Revision)
					require.NoError(t, err)
				}
				return it.Err
			})
			if trim > 0 {
				require.ErrorIs(t, err, engine.ErrChanged)
				continue
			}
			require.NoError(t, err)
			require.Equal(t, h, got)
			require.GreaterOrEqual(t, n, uint64(events)-1)
		}
	}
}
