package dbtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// StoreRecords writes a new machine of the kind with the given number directly to the engine: its
// encoded initial state and its records. Tests use it to create records that only an older library
// would write.
func StoreRecords(t testing.TB, eng engine.Engine, number uint32, kind, id string, state []byte, envelopes ...record.Envelope) {
	t.Helper()
	key := record.MachineKey(kind, id)
	w := engine.Write{Machine: key, Kind: number, Schema: 1 << 32, Seq: uint64(len(envelopes))}
	base := record.Snapshot{Kind: kind, ID: id, Version: 1 << 32, Pinned: true, State: state}
	w.Snapshots = []engine.Snapshot{{Bytes: base.Append(nil, key)}}
	h := record.Head{Version: 1 << 32}
	for _, e := range envelopes {
		e.Version = 1 << 32
		b := e.Append(nil)
		h.Digest, h.Phase, h.Updated = h.Digest.Next(b), e.To, e.Time
		w.Events = append(w.Events, engine.Event{Bytes: b, Terms: engine.Terms{Name: e.Name, From: e.From, To: e.To, Time: e.Time}})
	}
	w.Head, w.Token = h.Append(nil, key), h.Digest
	out := make([]engine.Result, 1)
	require.NoError(t, eng.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
	require.NoError(t, out[0].Err)
}
