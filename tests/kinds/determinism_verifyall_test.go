package kinds_test

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// changedMachines writes 100 machines. "m-007" and "m-070" contain an event whose Apply then
// changes.
func changedMachines(t *testing.T, k savepoint.Kind[ledger.State]) dbtest.Place {
	t.Helper()
	ledger.Factor.Store(1)
	where := dbtest.Somewhere(t)
	dbtest.Use(t, where, k, func(s *savepoint.Store[ledger.State]) {
		for i := range 100 {
			id := fmt.Sprintf("m-%03d", i)
			ledger.Write(t, s, id, 1, 2)
			if i == 7 || i == 70 {
				_, err := s.Append(t.Context(), id, ledger.Multiplied{N: 3})
				require.NoError(t, err)
			}
		}
	})
	ledger.Factor.Store(2)
	return where
}

// TestVerifyAll_TellsAChangedApply checks that one pass reports the affected machines in the log
// and in Stats, and does not disturb the cache.
func TestVerifyAll_TellsAChangedApply(t *testing.T) {
	defer ledger.Factor.Store(ledger.Factor.Load())
	for _, st := range dbtest.EventStrategies {
		k := ledger.UnsteadyKind(-1)
		k.Strategy = st
		var log strings.Builder
		where := changedMachines(t, k)
		dbtest.UseWith(t, where, savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, k, func(s *savepoint.Store[ledger.State]) {
			dbtest.OverBudget(s.DB(), k.Name)
			ledger.Write(t, s, "played", 1, 1)
			db := s.DB()
			for range 2 {
				require.NoError(t, bridge.Of(db).VerifyAll(t.Context()))
			}
			got := db.Stats()
			assert.Equal(t, report.VerifyStats{Passes: 2, Machines: 202, States: 202, Diverged: 2, Kind: "ledger", ID: "m-070", Seq: 3}, got.Verification)
			assert.Equal(t, 1, got.Cache.Live+got.Cache.Encoded)
			assert.Zero(t, got.Cache.Evicted)
		})
		assert.Equal(t, 1, strings.Count(log.String(), "id=m-007"), log.String()) // Close has written all lines
		assert.Equal(t, 2, strings.Count(log.String(), "level=ERROR"), log.String())
	}
}

// TestVerifyAll_Load checks that a machine that is loaded before the pass reaches it is compared
// with the digest from the last Close.
func TestVerifyAll_Load(t *testing.T) {
	defer ledger.Factor.Store(ledger.Factor.Load())
	k := ledger.UnsteadyKind(-1)
	dbtest.UseWith(t, changedMachines(t, k), savepoint.Options{NoVerify: true}, k, func(s *savepoint.Store[ledger.State]) {
		for _, id := range []string{"m-006", "m-007", "m-007"} {
			_, err := s.Load(t.Context(), id)
			assert.Equal(t, id == "m-007", errors.Is(err, savepoint.ErrProgram), err)
		}
		got := s.DB().Stats().Verification
		assert.Equal(t, report.VerifyStats{Diverged: 1, Kind: "ledger", ID: "m-007", Seq: 3}, got)
	})
}

// TestVerifyAll_InTheBackground checks that the first pass runs after a minute, and the next after
// an hour, on the machines written since. No pass runs after Close or with NoVerify.
func TestVerifyAll_InTheBackground(t *testing.T) {
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{NoVerify: off, Cache: savepoint.CacheOptions{TTL: -1}})
			require.NoError(t, err)
			s, err := savepoint.Register(db, ledger.Kind(-1))
			require.NoError(t, err)
			machines := func() int64 { return db.Stats().Verification.Machines }
			ledger.Write(t, s, "a", 1, 3)
			ledger.Write(t, s, "b", 1, 3)
			time.Sleep(59 * time.Second)
			assert.Zero(t, machines())
			time.Sleep(2 * time.Second)
			want := int64(2)
			if off {
				want = 0
			}
			assert.Equal(t, want, machines())
			ledger.Write(t, s, "b", 4, 4)
			time.Sleep(61 * time.Minute)
			if !off {
				want++
			}
			assert.Equal(t, want, machines())
			require.NoError(t, db.Close())
			time.Sleep(2 * time.Hour)
			assert.Equal(t, want, machines())
		})
	}
}

// TestScrub_InTheBackground checks that corruption found by a scrub appears in Stats and Health
// with the machine's name, even after a restart. The corrupt bytes are kept until they are
// explicitly removed.
func TestScrub_InTheBackground(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 9, "a", "b", "c")
	dbfile.CorruptValues(t, path, "events", "b", 4)
	for range 2 {
		db := dbtest.Open(t, path, nil)
		bridge.Of(db).ScrubOnce()
		got := db.Stats().Scrub
		assert.Positive(t, got.Passes)
		assert.EqualValues(t, 1, got.Damaged)
		assert.Equal(t, []any{"ledger", "b", "event", uint64(4)}, []any{got.Kind, got.ID, got.Part, got.Seq})
		assert.Contains(t, db.Health().String(), `most recently event 4 of ledger "b"`)
		kept, err := db.Damages(t.Context())
		require.NoError(t, err)
		if assert.Len(t, kept, 1) {
			assert.NotEmpty(t, kept[0].Bytes)
		}
		require.NoError(t, db.Close())
	}
	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Recover(t.Context(), "b", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	require.NoError(t, db.ForgetDamages(t.Context()))
	bridge.Of(db).ScrubOnce()
	kept, err := db.Damages(t.Context())
	require.NoError(t, err)
	assert.Empty(t, kept, "what a recovery has discarded is not reported again")
	assert.Zero(t, db.Stats().Scrub.Damaged)
}

// TestScrub_GivenUp checks that data that a recovery has discarded is not reported again, even if
// the file stores IDs or heads in a different form than the application sees.
func TestScrub_GivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		k savepoint.Kind[ledger.State]
		o savepoint.Options
	}{
		"hidden ids": {ledger.Kind(-1), savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1)), HideIDs: true}},
		"erasable":   {ledger.Erasable(), savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "game.db")
			db, s := ledger.Reopen(t, path, c.k, &c.o)
			ledger.Write(t, s, "a", 1, 9)
			require.NoError(t, db.Close())
			dbfile.CorruptFirst(t, path)
			db, s = ledger.Reopen(t, path, c.k, &c.o)
			bridge.Of(db).ScrubOnce()
			found, err := db.Damages(t.Context())
			require.NoError(t, err)
			require.Len(t, found, 1)
			assert.Equal(t, "a", found[0].ID)
			_, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
			require.NoError(t, err)
			require.NoError(t, db.ForgetDamages(t.Context()))
			bridge.Of(db).ScrubOnce()
			found, err = db.Damages(t.Context())
			require.NoError(t, err)
			assert.Empty(t, found)
		})
	}
}

// TestScrub_Purged checks that purging a corrupt machine also removes the bytes that were kept from
// it.
func TestScrub_Purged(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 9, "a", "b")
	dbfile.CorruptValues(t, path, "events", "a", 4)
	dbfile.CorruptValues(t, path, "events", "b", 4)
	db, s := ledger.Reopen(t, path, k, nil)
	bridge.Of(db).ScrubOnce()
	require.NoError(t, s.Purge(t.Context(), "b"))
	kept, err := db.Damages(t.Context())
	require.NoError(t, err)
	require.Len(t, kept, 1)
	assert.Equal(t, "a", kept[0].ID)
}
