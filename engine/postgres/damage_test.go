package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestDamage corrupts or removes a row, as a disk without checksums might. The machine is
// quarantined, the others keep working, and the records before the corruption can be recovered.
func TestDamage(t *testing.T) {
	admin := administrator(t)
	for what, x := range map[string]struct {
		sql  string
		good int // records that can be recovered
	}{
		"event":      {`UPDATE %q.events SET bytes = set_byte(bytes, length(bytes) - 1, get_byte(bytes, length(bytes) - 1) # 1) WHERE seq = 5 AND number = 1`, 4},
		"lost event": {`DELETE FROM %q.events WHERE seq = 5 AND number = 1`, 4},
		"swapped":    {`UPDATE %q.events a SET bytes = b.bytes, crc = b.crc FROM %[1]q.events b WHERE a.number = 1 AND a.seq = 5 AND b.number = 1 AND b.seq = 6`, 4},
		"head":       {`UPDATE %q.machines SET head = set_byte(head, 3, get_byte(head, 3) # 1) WHERE number = 1`, 9},
		"seq":        {`UPDATE %q.machines SET seq = 8 WHERE number = 1`, 9},
	} {
		t.Run(what, func(t *testing.T) {
			shard := newShard()
			e := open(t, postgres.Options{Shard: shard})
			never := savepoint.SnapshotPolicy{OnClose: savepoint.Off}
			db, s := tallies(t, e, savepoint.Options{Snapshot: never})
			for n := range 9 {
				for _, id := range []string{"a", "b"} {
					_, err := s.Append(t.Context(), id, added{fmt.Sprint(n)})
					require.NoError(t, err)
				}
			}
			require.NoError(t, db.Close())
			tag, err := admin.Exec(t.Context(), fmt.Sprintf(x.sql, shard))
			require.NoError(t, err)
			require.EqualValues(t, 1, tag.RowsAffected())

			db, s = tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{NoVerify: true, Snapshot: never})
			st, err := s.Load(t.Context(), "b")
			require.NoError(t, err)
			require.Equal(t, 9, st.Value.N)
			_, err = s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			require.ErrorIs(t, err, savepoint.ErrCorrupt)
			require.Len(t, db.Quarantined(), 1)
			_, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
			require.NoError(t, err)
			st, err = s.Load(t.Context(), "a")
			require.NoError(t, err)
			require.Equal(t, x.good, st.Value.N)
		})
	}
}

// TestDamage_Values corrupts single values, or replaces them with values from a different machine
// or note. Every method that reads them must report the corruption and return the intact values.
func TestDamage_Values(t *testing.T) {
	admin := administrator(t)
	for what, sql := range map[string]string{
		"event changed":            `UPDATE %q.events SET bytes = set_byte(bytes, 0, 9) WHERE number = 1 AND seq = 2`,
		"event of another machine": `UPDATE %q.events a SET bytes = b.bytes, crc = b.crc FROM %[1]q.events b WHERE a.number = 1 AND a.seq = 2 AND b.number = 2 AND b.seq = 2`,
		"head changed":             `UPDATE %q.machines SET seq = 2 WHERE key = 'a'`,
		"note changed":             `UPDATE %q.notes SET value = set_byte(value, 0, 9) WHERE name = 'a'`,
		"note of another name":     `UPDATE %q.notes a SET value = b.value, crc = b.crc FROM %[1]q.notes b WHERE a.name = 'a' AND b.name = 'b'`,
	} {
		t.Run(what, func(t *testing.T) {
			shard := newShard()
			e := open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
			defer e.Close()
			steps := make([]engine.Step, 2)
			for i, name := range []string{"a", "b"} {
				w := engine.Write{Machine: name, Seq: 3, Token: [16]byte{1}, Kind: 1}
				for seq := range byte(3) {
					w.Events = append(w.Events, engine.Event{Bytes: []byte(name + string(seq))})
				}
				steps[i].Writes = []engine.Write{w}
				require.NoError(t, e.SetNote(t.Context(), name, []byte(name)))
			}
			require.NoError(t, e.Commit(t.Context(), steps, make([]engine.Result, 2)))
			tag, err := admin.Exec(t.Context(), fmt.Sprintf(sql, shard))
			require.NoError(t, err)
			require.EqualValues(t, 1, tag.RowsAffected())

			if strings.HasPrefix(what, "note") {
				_, err = e.Note(t.Context(), "a")
				require.ErrorIs(t, err, engine.ErrCorrupt)
				value, err := e.Note(t.Context(), "b")
				require.NoError(t, err)
				require.Equal(t, "b", string(value))
				return
			}
			if strings.HasPrefix(what, "head") {
				var damaged []string
				see := func(machine string, h engine.Head) error {
					if h.Err != nil {
						require.ErrorIs(t, h.Err, engine.ErrDamaged)
						damaged = append(damaged, machine)
					}
					return nil
				}
				require.NoError(t, e.Scan(t.Context(), "", "", 0, see))
				require.NoError(t, e.Heads(t.Context(), []string{"a", "b"}, see))
				require.Equal(t, []string{"a", "a"}, damaged)
				return
			}
			n := 0
			see := func(machine string, seq uint64, err error) error {
				n++
				if machine == "a" && seq == 2 {
					var damage *engine.Damage
					require.ErrorAs(t, err, &damage)
				} else {
					require.NoError(t, err)
				}
				return nil
			}
			record := func(r engine.Record) error { return see(r.Machine, r.Seq, r.Err) }
			_, err = e.Feed(t.Context(), 0, 0, record)
			require.NoError(t, err)
			require.NoError(t, e.Query(t.Context(), engine.Query{}, record))
			_, err = e.Load(t.Context(), "a", engine.LoadRange{Events: true, To: engine.MaxSeq}, func(it engine.Item) error { return see("a", it.Seq, it.Err) })
			require.NoError(t, err)
			require.Equal(t, 6+6+3, n)
		})
	}
}
