//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
)

//lint:file-ignore SA1019 MigrateOptions.Restore and TakeBack must keep working.

// eventSourced returns both versions of the kind without snapshots, so that a migration has to keep
// the old state as a tail, and a file in which version 1 has collected 3 coins in two records.
func eventSourced(t *testing.T) (old savepoint.Kind[tin], next savepoint.Kind[chest], path string) {
	old, next, path = tins, chests, filepath.Join(t.TempDir(), "games.db")
	old.Strategy, next.Strategy = savepoint.EventSourced, savepoint.EventSourced
	within(t, path, old, func(s *savepoint.Store[tin]) {
		must(s.Append(t.Context(), "a", got{1}, savepoint.By("ann"), savepoint.Key("first")))
		must(s.Append(t.Context(), "a", got{2}))
	})
	return old, next, path
}

// TestStateTail_InRecord reads, without the kind's types, the records of two rollbacks. The tail of
// the second one begins with that of the first.
func TestStateTail_InRecord(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	old, next, path := eventSourced(t)
	for range 2 { // records 3 to 5, and 6 to 8
		within(t, path, next, func(s *savepoint.Store[chest]) {
			must(s.Migrate(ctx, savepoint.MigrateOptions{}))
			must(s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true}))
		})
		within(t, path, old, func(s *savepoint.Store[tin]) { must(s.Append(ctx, "a", got{10})) })
	}
	for _, args := range [][]string{{"log", path, "a", "-json"}, {"query", path, "-json"}, {"tail", path, "-json"}, {"export", path}} {
		out := good(t, args...)
		assert.Contains(t, out, `"data":{"_tail":{"records":[{"actor":"ann","data":{"Coins":1},"event":"got"`, args[0])
		assert.Contains(t, out, `"data":{"_tail":{"_tail":{`, args[0])
	}
	good(t, "stats", path)
	code, out, errs := run(t, "show", path, "a", "-at", "4")
	assert.Equal(t, 3, code)
	assert.Contains(t, out, `{"Gold": 3}`)
	assert.Contains(t, errs, "can show the state only as of record 3, not record 4")
	_, out, _ = runAs(t, old, "", "show", path, "a", "-at", "7")
	assert.Contains(t, out, `{"Coins": 13}`)

	get, end := served(t, path)
	assert.Regexp(t, `"seq":4,.*"behind":1,"record":.*"_tail".*"state":{"Gold":3}`, get("machine?kind=purse&id=a&at=4"))
	assert.Regexp(t, `"_tail".*"damaged":\[\]|"damaged":\[\].*"_tail"`, get("records"))
	assert.Zero(t, end())

	db := must(savepoint.Open(path, &savepoint.Options{ReadOnly: true}))
	assert.Empty(t, must(db.Query(ctx, savepoint.Query{})).Damaged)
	for r, err := range db.Feed(ctx, 3) {
		require.NoError(t, err)
		assert.Contains(t, r.Event, "_tail")
		break
	}
	var stored []uint64
	for st, err := range db.States(ctx, "purse", "a", savepoint.AtSeq(0)) {
		require.NoError(t, err)
		stored = append(stored, st.Seq)
	}
	assert.Equal(t, []uint64{0, 3, 6}, stored)
	require.NoError(t, db.Close())

	for _, to := range []string{moved(t, old, path), moved(t, next, path)} {
		within(t, to, old, func(s *savepoint.Store[tin]) {
			assert.Equal(t, 3, must(s.At(ctx, "a", savepoint.AtSeq(4))).Value.Coins)
			assert.Equal(t, 23, must(s.Load(ctx, "a")).Value.Coins)
		})
	}
}

// TestStateTail_InSnapshot compacts a log up to the state from before a migration, and beyond it.
func TestStateTail_InSnapshot(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	_, next, path := eventSourced(t)
	shelf := archive.Dir(t.TempDir())
	var digest string // at the base of the log
	for _, to := range []uint64{2, 4} {
		db := must(savepoint.Open(path, &savepoint.Options{Archive: shelf}))
		s := must(savepoint.Register(db, next))
		must(s.Append(ctx, "a", earned{10}))
		must(s.Compact(ctx, "a", savepoint.AtSeq(to)))
		for info := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{Newest: true, Limit: 1}) {
			digest = info.Digest
		}
		require.NoError(t, db.Close())

		code, _, errs := run(t, "show", path, "a", "-at", "2")
		assert.Equal(t, 3, code, "the state before the tail is not the state after record 2")
		assert.Contains(t, errs, "can show the state only as of record 0")
		assert.Contains(t, errs, "does not include the Go types")
		within(t, moved(t, next, path), next, func(s *savepoint.Store[chest]) {
			st := must(s.At(ctx, "a", savepoint.AtSeq(2)))
			assert.Equal(t, 3, st.Value.Gold)
			assert.Equal(t, v1, st.Version)
		})
	}
	assert.Contains(t, must(must(shelf.Get(ctx, "purse", "a", 4, digest)).State()), "_tail")
}
