package removal_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestEncryption_OfAProgram encrypts an existing plaintext database, rotates the key and removes
// the old one. All methods return the same as before, and neither the file nor a backup can be read
// without the key.
func TestEncryption_OfAProgram(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	keys := dbtest.KeyFile(t, 1)
	t.Setenv("ENCRYPTION_KEY_FILE", keys)
	encrypted, err := savepoint.FromEnv(nil)
	require.NoError(t, err)
	assert.NotContains(t, encrypted.Sources(), "0000000001", "a key")
	answers := func(s *savepoint.Store[table.State]) string {
		db := s.DB()
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		byActor, err := db.Query(ctx, savepoint.Query{Actor: "seat", Limit: 1000})
		require.NoError(t, err)
		byName, err := db.Query(ctx, savepoint.Query{Name: "played", From: string(st.Phase), Newest: true})
		require.NoError(t, err)
		kinds, err := db.Kinds(ctx)
		require.NoError(t, err)
		require.NotEmpty(t, byActor.Records)
		return fmt.Sprintf("%+v\n%+v\n%+v\n%+v", st, byActor, byName, kinds)
	}
	s := table.Register(t, dbtest.Open(t, path, &savepoint.Options{IgnoreEnv: true}))
	table.Begin(t, s, "g", 6)
	want := answers(s)
	require.NoError(t, s.DB().Close())

	db := dbtest.Open(t, path, encrypted)
	s = table.Register(t, db)
	require.Equal(t, want, answers(s))
	use, err := db.Rekey(ctx)
	require.NoError(t, err)
	require.Len(t, use, 1)
	dbtest.WriteKeys(t, keys, 1, 2)
	use, err = db.Rekey(ctx)
	require.NoError(t, err)
	require.Len(t, use, 1)
	require.EqualValues(t, 2, use[0].Key)
	dbtest.WriteKeys(t, keys, 2)
	require.Equal(t, want, answers(s))
	backup := filepath.Join(t.TempDir(), "backup.db")
	_, err = db.BackupFile(ctx, backup)
	require.NoError(t, err)
	require.NoError(t, db.Close())

	text, err := os.ReadFile(backup)
	require.NoError(t, err)
	for _, secret := range []string{"anna", "played", "turn", "seat"} {
		assert.NotContains(t, string(text), secret)
	}
	for _, path := range []string{path, backup} {
		for _, o := range []*savepoint.Options{{IgnoreEnv: true}, {ReadOnly: true}, {Encryption: encryption.File(dbtest.KeyFile(t, 1))}, {Encryption: encryption.File("none")}} {
			_, err = savepoint.Open(path, o)
			dbtest.AssertError(t, err, savepoint.ErrKey, path)
		}
		s = table.Register(t, dbtest.Open(t, path, encrypted))
		require.Equal(t, want, answers(s))
	}
	_, err = savepoint.Open(path, &savepoint.Options{Encryption: encrypted.Encryption, Engine: faulty.New()})
	dbtest.AssertError(t, err, nil, "Options.Engine")
	_, err = dbtest.Open(t, savepoint.Memory, encrypted).Rekey(ctx)
	dbtest.AssertError(t, err, savepoint.ErrUnsupported)
}

// TestAdoptCopy_Encrypted checks that a copy of an encrypted database can be adopted with its keys,
// and is left unchanged without them.
func TestAdoptCopy_Encrypted(t *testing.T) {
	path, keys := filepath.Join(t.TempDir(), "game.db"), encryption.File(dbtest.KeyFile(t, 1))
	db, s := ledger.Reopen(t, path, ledger.Kind(10), &savepoint.Options{Encryption: keys})
	ledger.Write(t, s, "a", 1, 15)
	copied, have := path+".copy", []byte(nil)
	require.NoError(t, db.Pause(t.Context(), func() (err error) {
		if have, err = os.ReadFile(path); err == nil {
			err = os.WriteFile(copied, have, 0o600)
		}
		return err
	}))
	_, err := savepoint.AdoptCopy(copied)
	dbtest.AssertError(t, err, savepoint.ErrKey, copied)
	now, err := os.ReadFile(copied)
	require.NoError(t, err)
	require.True(t, bytes.Equal(have, now), "it was changed")
	r, err := savepoint.AdoptCopy(copied, keys)
	require.NoError(t, err)
	assert.True(t, r.Complete)
	assert.EqualValues(t, 1, r.Machines)
	_, s = ledger.Reopen(t, copied, ledger.Kind(10), &savepoint.Options{Encryption: keys})
	ledger.AssertState(t, s, "a", 15)
}

// TestEncryption_Outside checks that an encrypted database writes no plaintext to its archive or
// mirrors. Everything can be restored, including data stored before encryption was enabled or with
// an earlier key. An option allows a plaintext archive.
func TestEncryption_Outside(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "game.db"), t.TempDir()
	place := func(name string) string { return filepath.Join(dir, name) }
	keys := dbtest.KeyFile(t, 1)
	o := savepoint.Options{Archive: archive.Dir(place("archive")), Mirrors: []mirror.Mirror{mirror.Dir(place("mirror"))}}
	play := func(o savepoint.Options, id string, from int, rekey bool) {
		db, s := ledger.Reopen(t, path, ledger.Kind(10), &o)
		if rekey {
			dbtest.WriteKeys(t, keys, 1, 2)
			_, err := db.Rekey(t.Context())
			require.NoError(t, err)
		}
		ledger.Write(t, s, id, from, from+19)
		_, err := s.Compact(t.Context(), id, savepoint.AtSeq(uint64(from+14)))
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
	play(o, "plain", 1, false)
	readable := func() []string {
		return slices.Compact(slices.DeleteFunc(grep(t, dir, "says a word"), func(name string) bool { return strings.HasPrefix(name, "before") }))
	}
	require.Equal(t, []string{"archive", "mirror"}, readable())
	require.NoError(t, os.Rename(place("archive"), place("before")))
	require.NoError(t, os.Rename(place("mirror"), place("before-mirror")))
	o.Encryption = encryption.File(keys)
	play(o, "a", 1, false)
	play(o, "a", 21, true)
	assert.Empty(t, readable())
	o.PlainArchive = true
	play(o, "open", 1, false)
	assert.Equal(t, []string{"archive"}, readable())

	o.PlainArchive = false
	dbtest.WriteKeys(t, keys, 2)
	_, s := ledger.Reopen(t, path, ledger.Kind(10), &o)
	rep, err := s.Unarchive(t.Context(), "a")
	dbtest.AssertError(t, err, savepoint.ErrKey)
	assert.Equal(t, 1, rep.Segments, "the latest one has the new key")
	dbtest.WriteKeys(t, keys, 1, 2)
	rep, err = s.Unarchive(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, 1, rep.Segments)
	ledger.AssertState(t, s, "a", 40)
	_, err = s.Unarchive(t.Context(), "open")
	require.NoError(t, err)
	o.Archive = archive.Dir(place("before"))
	require.NoError(t, s.DB().Close())
	_, s = ledger.Reopen(t, path, ledger.Kind(10), &o)
	_, err = s.Unarchive(t.Context(), "plain")
	require.NoError(t, err)
	ledger.AssertState(t, s, "plain", 20)
	require.NoError(t, s.DB().Close())
}

// TestEncryption_MirrorMends repairs a machine from a mirror that was encrypted with an earlier
// key.
func TestEncryption_MirrorMends(t *testing.T) {
	path, keys := filepath.Join(t.TempDir(), "game.db"), dbtest.KeyFile(t, 1)
	o := &savepoint.Options{Encryption: encryption.File(keys), Mirrors: []mirror.Mirror{mirror.Dir(t.TempDir())}}
	db, s := ledger.Reopen(t, path, ledger.Kind(10), o)
	ledger.Write(t, s, "a", 1, 20)
	require.NoError(t, db.Close())
	dbfile.CorruptFirst(t, path)
	dbfile.CorruptValues(t, path, "snapshots", "a", 10, 20)
	dbtest.WriteKeys(t, keys, 1, 2)
	_, s = ledger.Reopen(t, path, ledger.Kind(10), o)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
	require.NoError(t, err)
	assert.Equal(t, "mirror", rep.Source)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(20), st.Value)
}

// TestEncryption_HiddenIDs uses many machines of two kinds with hidden IDs. Everything that does
// not depend on their order works, even after reopening without the option, and no ID appears in
// the file.
func TestEncryption_HiddenIDs(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	t.Setenv("ENCRYPTION_KEY_FILE", dbtest.KeyFile(t, 1))
	t.Setenv("ENCRYPTION_HIDE_IDS", "true")
	o, err := savepoint.FromEnv(nil)
	require.NoError(t, err)
	o.NoCompression = true
	const machines = 600 // more than List reads in one batch
	for range 2 {
		db := dbtest.Open(t, path, o)
		tables, counters := table.Register(t, db), counter.Register(t, db)
		for i := range machines {
			counters.Go(ctx, fmt.Sprint("player-", i), counter.Counted{By: 1, Card: "7H", Note: ""})
		}
		_, err = tables.Append(ctx, "player-1", table.Deal(), savepoint.IfSeq(0))
		if o.HideIDs {
			require.NoError(t, err)
		} else {
			var conflict *savepoint.ConflictError
			require.ErrorAs(t, err, &conflict)
			assert.Equal(t, "player-1", conflict.ID)
		}
		require.NoError(t, db.Flush(ctx))
		found, after := map[string]bool{}, ""
		for h, err := range counters.List(ctx, savepoint.ListOptions{Limit: machines / 2}) {
			require.NoError(t, err)
			found[h.ID], after = true, h.ID
		}
		for h, err := range counters.List(ctx, savepoint.ListOptions{After: after}) {
			require.NoError(t, err)
			found[h.ID] = true
		}
		assert.Len(t, found, machines)
		assert.True(t, found["player-77"])
		for _, err := range counters.List(ctx, savepoint.ListOptions{Prefix: "player"}) {
			dbtest.AssertError(t, err, savepoint.ErrUnsupported)
		}
		fed := map[string]bool{}
		for r, err := range db.Feed(ctx, 0) {
			require.NoError(t, err)
			if fed[r.Kind+r.ID] = true; len(fed) == machines+1 { // it would wait for more
				break
			}
		}
		assert.True(t, fed["counterplayer-77"])
		page, err := db.Query(ctx, savepoint.Query{Kind: "table", ID: "player-1"})
		require.NoError(t, err)
		assert.Len(t, page.Records, 1)
		page, err = db.Query(ctx, savepoint.Query{Name: "dealt"})
		require.NoError(t, err)
		require.Len(t, page.Records, 1)
		assert.Equal(t, "player-1", page.Records[0].ID)
		kinds, err := db.Kinds(ctx)
		require.NoError(t, err)
		assert.Len(t, kinds, 2)
		rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{})
		require.NoError(t, err)
		assert.EqualValues(t, machines+1, rep.Machines)
		require.NoError(t, db.Close())
		o.HideIDs = false
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.NotContains(t, string(b), "player")

	path = filepath.Join(t.TempDir(), "readable.db")
	s := table.Register(t, dbtest.Open(t, path, o))
	table.Begin(t, s, "g", 1)
	require.NoError(t, s.DB().Close())
	o.HideIDs = true
	_, err = savepoint.Open(path, o)
	dbtest.AssertError(t, err, savepoint.ErrUnsupported, "1 machine with")
	_, err = savepoint.Open(path, &savepoint.Options{HideIDs: true})
	dbtest.AssertError(t, err, nil, "Encryption")
}
