//go:build slow

package operations_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestDB_Close_EveryMethod calls every exported method of DB, Store and Ref after Close. Each must
// return ErrClosed, unless it only reads memory. The test fails if a method is missing from its
// tables.
func TestDB_Close_EveryMethod(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g", 3)
		g := s.Ref("g")
		require.NoError(t, g.View(ctx, func(*savepoint.State[table.State]) error { return nil }))
		var kept *savepoint.Machine[table.State]
		var keptTx *savepoint.Tx
		require.NoError(t, db.Update(ctx, func(tx *savepoint.Tx) (err error) {
			keptTx = tx
			kept, err = s.In(tx, "g")
			return err
		}))
		var alone *savepoint.Machine[table.State]
		_, err := s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error { alone = m; return nil })
		require.NoError(t, err)
		for _, m := range []*savepoint.Machine[table.State]{kept, alone} {
			dbtest.AssertError(t, m.Append(table.Plays[3]), nil, "after its callback")
			dbtest.AssertError(t, m.Save(table.State{}), nil, "after its callback")
			assert.NotPanics(t, func() {
				assert.Equal(t, "g", m.ID())
				_ = m.Head()
				assert.Nil(t, m.State(), "the live state is out of reach after the callback")
			})
		}
		_, err = s.In(keptTx, "g")
		dbtest.AssertError(t, err, nil, "after its callback")

		require.NoError(t, db.Close())
		require.NoError(t, db.Close(), "a second Close")
		update := func(m *savepoint.Machine[table.State]) error { t.Error("it ran"); return nil }
		never := func(tx *savepoint.Tx) error { t.Error("it ran"); return nil }
		harmless := func() error { return savepoint.ErrClosed }
		ofDB := map[string]func() error{
			"Buckets":       func() error { _, err := db.Buckets(ctx); return err },
			"Close":         harmless,
			"Shutdown":      func() error { assert.NoError(t, db.Shutdown(ctx)); return savepoint.ErrClosed },
			"Downtime":      func() error { assert.Zero(t, db.Downtime(time.Time{})); return savepoint.ErrClosed },
			"Flush":         func() error { return db.Flush(ctx) },
			"Feed":          func() error { return dbtest.OnlyError(db.Feed(ctx, 0)) },
			"States":        func() error { return dbtest.OnlyError(db.States(ctx, "table", "g", savepoint.Latest())) },
			"Events":        func() error { return dbtest.OnlyError(db.Events(ctx, "table", "g", savepoint.EventRange{})) },
			"List":          func() error { return dbtest.OnlyError(db.List(ctx, "table", savepoint.ListOptions{})) },
			"Snapshots":     func() error { return dbtest.OnlyError(db.Snapshots(ctx, "table", "g", savepoint.SnapshotRange{})) },
			"FeedPos":       func() error { _, err := db.FeedPos(ctx, "x"); return err },
			"Retain":        func() error { _, err := db.Retain(ctx); return err },
			"PreviewExpiry": func() error { _, err := db.PreviewExpiry(ctx, time.Hour); return err },
			"SaveFeedPos":   func() error { return db.SaveFeedPos(ctx, "x", 1) },
			"Outcome":       func() error { _, err := db.Outcome(ctx, "x"); return err },
			"OpenReport":    func() error { assert.True(t, db.OpenReport().Clean); return savepoint.ErrClosed },
			"PositionText":  func() error { assert.NotEmpty(t, db.PositionText(1)); return savepoint.ErrClosed },
			"ParsePosition": func() error { _, err := db.ParsePosition(ctx, db.PositionText(1)); return err },
			"Logger":        func() error { db.Logger().Debug("closed"); return savepoint.ErrClosed },
			"BeforeClose":   func() error { db.BeforeClose(t.Fail)(); return savepoint.ErrClosed },
			"Shared":        func() error { assert.False(t, db.Shared()); return savepoint.ErrClosed },
			"Path":          func() error { assert.NotEmpty(t, db.Path()); return savepoint.ErrClosed },
			"Query":         func() error { _, err := db.Query(ctx, savepoint.Query{}); return err },
			"KeyUse":        func() error { _, err := db.KeyUse(ctx); return err },
			"Rekey":         func() error { _, err := db.Rekey(ctx); return err },
			"Kinds":         func() error { _, err := db.Kinds(ctx); return err },
			"Rehearse":      func() error { return db.Rehearse(ctx) },
			"Damages":       func() error { _, err := db.Damages(ctx); return err },
			"ForgetDamages": func() error { return db.ForgetDamages(ctx) },
			"Quarantined":   func() error { assert.Empty(t, db.Quarantined()); return savepoint.ErrClosed },
			"RecoverAll":    func() error { _, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{}); return err },
			"Stats":         func() error { assert.NotZero(t, db.Stats().Groups); return savepoint.ErrClosed },
			"BackupFile":    func() error { _, err := db.BackupFile(ctx, "backup.db"); return err },
			"Backup":        func() error { _, err := db.Backup(ctx, io.Discard); return err },
			"Pause":         func() error { return db.Pause(ctx, func() error { t.Error("it ran"); return nil }) },
			"Vacuum":        func() error { _, err := db.Vacuum(ctx); return err },
			"Health":        func() error { assert.NotEqual(t, report.Failing, db.Health().Status); return savepoint.ErrClosed },
			"Update":        func() error { return db.Update(ctx, never) },
		}
		ofStore := map[string]func() error{
			"Append":          func() error { _, err := s.Append(ctx, "g", table.Plays[3]); return err },
			"At":              func() error { _, err := s.At(ctx, "g", savepoint.AtSeq(1)); return err },
			"DB":              func() error { assert.Same(t, db, s.DB()); return savepoint.ErrClosed },
			"Delete":          func() error { _, err := s.Delete(ctx, "g"); return err },
			"DeleteSnapshot":  func() error { _, err := s.DeleteSnapshot(ctx, "g", 4); return err },
			"Events":          func() error { return dbtest.OnlyError(s.Events(ctx, "g", savepoint.EventRange{})) },
			"Query":           func() error { _, err := s.Query(ctx, savepoint.Query{}); return err },
			"Watch":           func() error { return dbtest.OnlyError(s.Watch(ctx, "g", 0)) },
			"Migrate":         func() error { _, err := s.Migrate(ctx, savepoint.MigrateOptions{}); return err },
			"Compact":         func() error { _, err := s.Compact(ctx, "g", savepoint.AtSeq(1)); return err },
			"Unarchive":       func() error { _, err := s.Unarchive(ctx, "g"); return err },
			"MigrationStatus": func() error { _, err := s.MigrationStatus(ctx); return err },
			"Fork":            func() error { _, err := s.Fork(ctx, "g", savepoint.AtSeq(1), "f"); return err },
			"Go":              func() error { return s.Go(ctx, "g", table.Plays[3]).Err() },
			"GoUpdate":        func() error { return s.GoUpdate(ctx, "g", update).Err() },
			"In": func() error {
				return db.Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, "g"); return err })
			},
			"Kind": func() error { assert.Equal(t, "table", s.Kind()); return savepoint.ErrClosed },
			"List": func() error { return dbtest.OnlyError(s.List(ctx, savepoint.ListOptions{})) },
			"Load": func() error { _, err := s.Load(ctx, "g"); return err },
			"MachineStats": func() error {
				_, _, err := s.MachineStats(ctx, "g")
				assert.NoError(t, err)
				return savepoint.ErrClosed
			},
			"Mark":    func() error { _, err := s.Mark(ctx, "g", 1, nil); return err },
			"Purge":   func() error { return s.Purge(ctx, "g") },
			"Rebuild": func() error { _, err := s.Rebuild(ctx, "g", savepoint.RebuildOptions{}); return err },
			"Redact": func() error {
				return s.Redact(ctx, "g", []uint64{1}, func(*savepoint.Record[table.State]) error { t.Error("it ran"); return nil })
			},
			"RedactWith": func() error {
				edit := func(*savepoint.Record[table.State]) error { t.Error("it ran"); return nil }
				return s.RedactWith(ctx, "g", []uint64{1}, edit, savepoint.RedactOptions[table.State]{Everywhere: true})
			},
			"Ref":        func() error { _ = s.Ref("g"); return savepoint.ErrClosed },
			"Recover":    func() error { _, err := s.Recover(ctx, "g", savepoint.RecoverOptions{}); return err },
			"Recoveries": func() error { return dbtest.OnlyError(s.Recoveries(ctx, "g")) },
			"Revisions":  func() error { return dbtest.OnlyError(s.Revisions(ctx, "g")) },
			"RunTimers":  func() error { return s.RunTimers(ctx) },
			"Save":       func() error { _, err := s.Save(ctx, "g", table.State{}); return err },
			"Snapshot":   func() error { _, err := s.Snapshot(ctx, "g"); return err },
			"Snapshots":  func() error { return dbtest.OnlyError(s.Snapshots(ctx, "g", savepoint.SnapshotRange{})) },
			"Update":     func() error { _, err := s.Update(ctx, "g", update); return err },
			"Verify":     func() error { _, err := s.Verify(ctx, "g"); return err },
			"View":       func() error { return s.View(ctx, "g", func(*savepoint.State[table.State]) error { return nil }) },
			"Warm":       func() error { return s.Warm(ctx, "g") },
		}
		ofRef := map[string]func() error{
			"Append":   func() error { _, err := g.Append(ctx, table.Plays[3]); return err },
			"At":       func() error { _, err := g.At(ctx, savepoint.AtSeq(1)); return err },
			"Go":       func() error { return g.Go(ctx, table.Plays[3]).Err() },
			"GoUpdate": func() error { return g.GoUpdate(ctx, update).Err() },
			"Load":     func() error { _, err := g.Load(ctx); return err },
			"Update":   func() error { _, err := g.Update(ctx, update); return err },
			"View":     func() error { return g.View(ctx, func(*savepoint.State[table.State]) error { return nil }) },
		}
		for typ, table := range map[reflect.Type]map[string]func() error{
			reflect.TypeOf(db): ofDB, reflect.TypeOf(s): ofStore, reflect.TypeOf(g): ofRef,
		} {
			for i := range typ.NumMethod() {
				name := typ.Method(i).Name
				if assert.Contains(t, table, name, "%v: this test has no call of it", typ) {
					assert.ErrorIs(t, table[name](), savepoint.ErrClosed, "%v.%s", typ, name)
				}
			}
		}
		_, err = savepoint.Register(db, document.Kind("late"))
		require.ErrorIs(t, err, savepoint.ErrClosed)
	})
}

// TestDB_Close_WhileIterating closes the database while ranging over Events. The iterator must end
// with ErrClosed instead of silently stopping early.
func TestDB_Close_WhileIterating(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		s := table.Register(t, db)
		for i := range 600 {
			s.Go(t.Context(), "g", &table.Noted{Text: fmt.Sprint(i)})
			s.Go(t.Context(), fmt.Sprint("m-", i), &table.Noted{Text: "x"})
		}
		require.NoError(t, db.Flush(context.Background()))
		n, last := 0, error(nil)
		for _, err := range s.Events(t.Context(), "g", savepoint.EventRange{}) {
			if n++; n == 1 {
				require.NoError(t, db.Close())
			}
			last = err
		}
		require.ErrorIs(t, last, savepoint.ErrClosed, "a short list ends with an error")
		require.ErrorIs(t, dbtest.OnlyError(s.List(t.Context(), savepoint.ListOptions{})), savepoint.ErrClosed)
	})
	assert.NotEmpty(t, slices.Collect(maps.Keys(dbtest.Engines)))
}

// TestDB_Shutdown_CallbackThatDoesNotEnd checks that Shutdown returns when its context is done,
// even if a callback is still running.
func TestDB_Shutdown_CallbackThatDoesNotEnd(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		end := make(chan struct{})
		ended := make(chan error, 1)
		go func() {
			_, err := s.Update(ctx, "g", func(*savepoint.Machine[tally.State]) error { <-end; return nil })
			ended <- err
		}()
		synctest.Wait()
		short, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		closed := make(chan error, 1)
		go func() { closed <- db.Shutdown(short) }()
		time.Sleep(2 * time.Minute) // on the bubble's fake clock
		select {
		case err := <-closed:
			require.ErrorIs(t, err, context.DeadlineExceeded)
		default:
			t.Error("Shutdown still waits after its ctx is done")
		}
		close(end)
		<-ended
	})
}
