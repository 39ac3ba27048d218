//go:build slow

package bolt

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// betweenParts returns the file as a crash before the last transaction of a checkpoint leaves it.
// Each write is a group.
func betweenParts(t *testing.T, keys *format.Keyring, stored, later []engine.Write) string {
	path := filepath.Join(t.TempDir(), "test.db")
	seen := &commits{n: -1}
	o := journalConfigs["Small"]
	o.keys = keys
	o.partMachines = 1
	o.seams.commit = seen.of(t, path)
	e := openAt(t, path, o)
	for _, w := range stored {
		commitBolt(t, e, w)
	}
	require.NoError(t, e.journal.checkpoint(nil))
	for _, w := range later {
		commitBolt(t, e, w)
	}
	seen.reset(0, 0)
	require.NoError(t, e.journal.checkpointInParts())
	copies := seen.reset(-1, 0)
	return copies[len(copies)-2]
}

// damageJournal corrupts each group in the journal of a closed file.
func damageJournal(t *testing.T, path string) {
	found := journalIn(t, path)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	s, err := journal.Scan(f, found.Place, found.ID, found.Salt, found.Checkpointed)
	require.NoError(t, err)
	for _, r := range s.Records() {
		_, err = f.WriteAt([]byte("damaged"), r.Offset+100)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
}

// libraryWrite returns a write with a head, an event and a snapshot as the library stores them.
func libraryWrite(id string, seq uint64) engine.Write {
	key := record.MachineKey("k", id)
	env := record.Envelope{Time: 1, Name: "played", Version: 1, Payload: fmt.Append(nil, id, seq)}
	s := record.Snapshot{Kind: "k", ID: id, Seq: seq, Version: 1}
	return engine.Write{Machine: key, Kind: 1, Schema: 1, Expect: seq - 1, Seq: seq, Head: (&record.Head{}).Append(nil, key),
		Events: []engine.Event{{Bytes: env.Append(nil)}}, Snapshots: []engine.Snapshot{{Seq: seq, Bytes: s.Append(nil, key)}}}
}

// TestSalvage_BetweenParts_Positions checks that, if the journal is also lost, salvage builds heads
// from the snapshots that a partial checkpoint stored. The positions of the events in the file are
// not reassigned.
func TestSalvage_BetweenParts_Positions(t *testing.T) {
	path := betweenParts(t, nil, []engine.Write{libraryWrite("a", 1), libraryWrite("b", 1)}, []engine.Write{libraryWrite("a", 2), libraryWrite("b", 2)})
	damageJournal(t, path)
	to := filepath.Join(t.TempDir(), "new.db")
	_, err := SalvageFile(context.Background(), path, to, SalvageOptions{})
	require.NoError(t, err)
	require.Len(t, positionsAfter(t, openAt(t, to, config{})), 5)
}

// positionsAfter writes one more event and returns the machines of all events by their positions.
func positionsAfter(t *testing.T, e *Engine) map[uint64]string {
	commitBolt(t, e, libraryWrite("c", 1))
	got := map[uint64]string{}
	require.NoError(t, e.Query(context.Background(), engine.Query{}, func(r engine.Record) error {
		require.NotContains(t, got, r.Pos)
		got[r.Pos] = r.Machine
		return nil
	}))
	return got
}

// TestSalvage_BetweenParts_StatesOnly checks that a machine without events ends up at the latest
// snapshot that a partial checkpoint stored, and that the report lists the machine.
func TestSalvage_BetweenParts_StatesOnly(t *testing.T) {
	write := func(id string, seq uint64) engine.Write {
		w := libraryWrite(id, seq)
		w.Events = nil
		w.Head = (&record.Head{Base: seq}).Append(nil, w.Machine)
		return w
	}
	path := betweenParts(t, nil, []engine.Write{write("a", 1), write("b", 1)}, []engine.Write{write("a", 2), write("b", 2)})
	damageJournal(t, path)
	to := filepath.Join(t.TempDir(), "new.db")
	rep, err := SalvageFile(context.Background(), path, to, SalvageOptions{})
	require.NoError(t, err)
	e := openAt(t, to, config{})
	for _, id := range []string{"a", "b"} {
		h, err := e.Load(context.Background(), record.MachineKey("k", id), everything, func(engine.Item) error { return nil })
		require.NoError(t, err)
		assert.EqualValues(t, 2, h.Seq, id)
	}
	require.Len(t, rep.Damaged, 2)
	assert.True(t, rep.Damaged[0].Head && rep.Damaged[0].Newest)
}

// TestSalvage_BetweenParts_Encrypted checks that salvage needs the keys to remove events from a
// block when their heads are only in the journal.
func TestSalvage_BetweenParts_Encrypted(t *testing.T) {
	secrets := testSecrets{1}
	path := betweenParts(t, format.NewKeyring(secrets), []engine.Write{libraryWrite("a", 1), libraryWrite("b", 1)}, []engine.Write{libraryWrite("a", 2), libraryWrite("b", 2), libraryWrite("a", 3)})
	to := filepath.Join(t.TempDir(), "new.db")
	_, err := SalvageFile(context.Background(), path, to, SalvageOptions{})
	require.ErrorIs(t, err, encryption.ErrKey)
	require.NoFileExists(t, to)
	_, err = SalvageFile(context.Background(), path, to, SalvageOptions{Keys: secrets})
	require.NoError(t, err)
	require.Len(t, positionsAfter(t, openAt(t, to, config{keys: format.NewKeyring(secrets)})), 6)
}

// TestSalvage_BetweenParts_OlderKey checks that salvage does not request a key that was retired
// after Rekey, even though free pages still contain values encrypted with it.
func TestSalvage_BetweenParts_OlderKey(t *testing.T) {
	const machines = 300
	path := filepath.Join(t.TempDir(), "test.db")
	seen := &commits{n: -1}
	o := journalConfigs["Small"]
	o.partMachines = 1
	o.seams.commit = seen.of(t, path)
	o.keys = testKeys(t, 1)
	e := openAt(t, path, o)
	for i := range machines {
		commitBolt(t, e, libraryWrite(fmt.Sprint("m", i), 1))
	}
	require.NoError(t, e.Close())
	o.keys = testKeys(t, 1, 2)
	e = openAt(t, path, o)
	use, err := e.Rekey(t.Context())
	require.NoError(t, err)
	require.Len(t, use, 1, "key 1 is no longer needed")
	killBolt(e) // Close would release the free pages of such a small file

	o.keys = format.NewKeyring(testSecrets{2})
	e = openAt(t, path, o)
	for i := range 3 {
		commitBolt(t, e, libraryWrite(fmt.Sprint("m", i), 2))
	}
	seen.reset(0, 0)
	require.NoError(t, e.journal.checkpointInParts())
	copies := seen.reset(-1, 0)
	killed := copies[len(copies)-2]
	to := filepath.Join(t.TempDir(), "new.db")
	_, err = SalvageFile(t.Context(), killed, to, SalvageOptions{Keys: testSecrets{2}})
	require.NoError(t, err)
	require.Len(t, positionsAfter(t, openAt(t, to, config{keys: format.NewKeyring(testSecrets{2})})), machines+4)
}

// TestCheckpointParts_NewMachines checks that, if the process ended between two parts of a
// checkpoint, machines that the counters do not include yet are not reported as corrupt.
func TestCheckpointParts_NewMachines(t *testing.T) {
	path := betweenParts(t, nil, nil, []engine.Write{writeOf("a", 0, 1), writeOf("b", 0, 1)})
	for _, o := range []config{{readOnly: true}, {adoptCopy: true, readOnly: true}, {journalBytes: journalConfigs["Small"].journalBytes, resumeBytes: 1}} {
		e, err := openWith(path, o)
		if err != nil {
			t.Error(err)
			continue
		}
		notResumed := !o.readOnly && !e.report.Replay.Resumed
		if e.report.CountersRebuilt || e.counts.last.Load() != 2 || notResumed {
			t.Errorf("rebuilt %v, last position %d, resumed %v", e.report.CountersRebuilt, e.counts.last.Load(), e.report.Replay.Resumed)
		}
		require.NoError(t, e.Close())
	}
}

// TestSalvage_BetweenParts_Twice checks that salvage does not duplicate events that are in both a
// partial checkpoint and the journal.
func TestSalvage_BetweenParts_Twice(t *testing.T) {
	path := betweenParts(t, nil, []engine.Write{writeOf("a", 0, 2), writeOf("b", 0, 2)}, []engine.Write{writeOf("a", 2, 2), writeOf("b", 2, 2)})
	to := filepath.Join(t.TempDir(), "new.db")
	_, err := SalvageFile(context.Background(), path, to, SalvageOptions{})
	require.NoError(t, err)
	e := openAt(t, to, config{})
	var seqs []uint64
	_, err = e.Load(context.Background(), "a", everything, func(it engine.Item) error { seqs = append(seqs, it.Seq); return nil })
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2, 3, 4}, seqs)
}
