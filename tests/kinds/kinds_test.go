package kinds_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestDB_Kinds lists the kinds in a file, registered or not, with their machines by version and
// phase.
func TestDB_Kinds(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		ctx := t.Context()
		dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
			for i := range 4 {
				table.Begin(t, s, fmt.Sprint("g", i), i)
			}
			table.Note(t, s, "waits", 1)
			_, err := s.Delete(ctx, "g0")
			require.NoError(t, err)
			wallets, err := savepoint.Register(s.DB(), document.Kind("wallet"))
			require.NoError(t, err)
			dbtest.Must(t)(savepoint.Register(s.DB(), document.Kind("lobby")))
			_, err = wallets.Save(ctx, "\U0010ffff", savepoint.Doc{"coins": 1}) // the greatest id
			require.NoError(t, err)
		})
		dbtest.Use(t, at, document.Kind("lobby"), func(s *savepoint.Store[savepoint.Doc]) {
			got, err := s.DB().Kinds(ctx)
			require.NoError(t, err)
			v := savepoint.V(1, 0, 0)
			assert.Equal(t, []savepoint.KindInfo{
				{Name: "lobby", Registered: true, Versions: map[savepoint.Version]int64{}, Events: []string{"transition", "update"}, Phases: map[string]int64{}},
				{Name: "table", Machines: 4, Deleted: 1, Versions: map[savepoint.Version]int64{v: 5}, Events: []string{"dealt", "moved", "noted", "played"}, Phases: map[string]int64{"turn": 3, "waiting": 1}},
				{Name: "wallet", Machines: 1, Versions: map[savepoint.Version]int64{v: 1}, Events: []string{"transition", "update"}, Phases: map[string]int64{"": 1}},
			}, got)
		})
	})
}

// TestDB_Kinds_NotRegistered leaves out a stored kind. A minute after Open, the log
// and Stats report the kind that is in the file. Stats reports it only until it is registered.
func TestDB_Kinds_NotRegistered(t *testing.T) {
	eng := faulty.New(faulty.KeepOpen())
	at := dbtest.Place(func(o savepoint.Options) (string, *savepoint.Options) { o.Engine = eng; return "kept", &o })
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) { table.Note(t, s, "g", 1) })
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		var log bytes.Buffer
		dbtest.UseWith(t, at, savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, hoard.Kind(), func(s hoard.With) {
			time.Sleep(59 * time.Second) // on the bubble's fake clock
			assert.Empty(t, s.DB().Stats().Unregistered)
			time.Sleep(2 * time.Second)
			assert.Equal(t, []string{"table"}, s.DB().Stats().Unregistered)
			table.Register(t, s.DB())
			assert.Empty(t, s.DB().Stats().Unregistered)
		})
		assert.Contains(t, log.String(), "kind=table machines=1")
		assert.NotContains(t, log.String(), "kind="+hoard.Kind().Name)
	})
}

// TestRegister_UnknownPhase renames a phase in the code only. Register reports the phase and how
// many machines are in it. The kind is accepted if it has a migration, if Legal lists the old name,
// or if no machine is in that phase.
func TestRegister_UnknownPhase(t *testing.T) {
	at, ctx := dbtest.Somewhere(t), t.Context()
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
		table.Begin(t, s, "g", 1)
		table.Begin(t, s, "h", 1)
		table.Note(t, s, "waits", 1)
	})
	renamed := table.Kind()
	renamed.Legal = map[string][]string{"waiting": {"playing"}, "playing": {"scoring"}}
	path, o := at(savepoint.Options{})
	db := dbtest.Open(t, path, o)
	_, err := savepoint.Register(db, renamed)
	var ke *savepoint.KindError
	require.ErrorAs(t, err, &ke)
	dbtest.AssertError(t, err, nil, `2 machines in phase "turn"`, "Legal does not list", "migration")
	migrated := renamed
	migrated.Version = savepoint.V(2, 0, 0)
	migrated.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: func(d savepoint.Doc) (savepoint.Doc, error) {
		if d["Phase"] == "turn" {
			d["Phase"] = "playing"
		}
		return d, nil
	}}}
	s, err := savepoint.Register(dbtest.AcceptRules(db), migrated)
	require.NoError(t, err)
	assert.Equal(t, "playing", dbtest.Load(t, s, "g").Phase)
	require.NoError(t, db.Close())
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
		for _, id := range []string{"g", "h"} {
			_, err := s.Delete(ctx, id)
			require.NoError(t, err)
		}
	})
	dbtest.Use(t, at, renamed, func(*savepoint.Store[table.State]) {})
}

// TestMigration_UnknownPhase renames a phase with a migration that leaves some machines in the old
// one. The dry run, Migrate, Load and a write all report the phase, before Legal would reject a
// move. Past points may have phases that no longer exist.
func TestMigration_UnknownPhase(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			at, ctx := dbtest.Somewhere(t), t.Context()
			old := table.Kind()
			old.Strategy, old.Legal = strategy, nil
			dbtest.Use(t, at, old, func(s *savepoint.Store[table.State]) {
				table.Begin(t, s, "g", 1)
				table.Begin(t, s, "deleted", 1)
				_, err := s.Delete(ctx, "deleted")
				require.NoError(t, err)
				table.Note(t, s, "waits", 1)
				table.Begin(t, s, "past", 1)
				_, err = s.Save(ctx, "past", table.State{Phase: "waiting"})
				require.NoError(t, err)
			})
			renamed := old
			renamed.Version, renamed.Legal = savepoint.V(2, 0, 0), map[string][]string{"waiting": {"playing"}, "playing": {"waiting"}}
			up := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
			renamed.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: up}}
			dbtest.Use(t, at, renamed, func(s *savepoint.Store[table.State]) {
				for _, dry := range []bool{true, false} {
					rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: dry})
					require.NoError(t, err)
					assert.Equal(t, 3, rep.Migrated)
					require.Len(t, rep.Failed, 1)
					dbtest.AssertError(t, rep.Failed[0], savepoint.ErrProgram, `"g"`, `phase "turn"`, "Legal does not list")
				}
				_, err := s.Load(ctx, "g")
				dbtest.AssertError(t, err, savepoint.ErrProgram, `phase "turn"`, "SAVEPOINT_ACCEPT_LOSS_OF='table:phase=turn'")
				_, err = s.Append(ctx, "g", &table.Noted{Text: "no"})
				dbtest.AssertError(t, err, savepoint.ErrProgram, `phase "turn"`)
				if strategy != savepoint.SnapshotOnly {
					then, err := s.At(ctx, "past", savepoint.AtSeq(2))
					require.NoError(t, err)
					assert.Equal(t, "turn", then.Phase)
				}
			})
			var log bytes.Buffer
			dbtest.UseWith(t, at, savepoint.Options{AcceptLossOf: []string{"table:phase=turn"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}, renamed, func(s *savepoint.Store[table.State]) {
				for range 3 {
					assert.Equal(t, "turn", dbtest.Load(t, s, "g").Phase)
					_, err := s.At(ctx, "g", savepoint.Latest())
					require.NoError(t, err)
				}
			})
			assert.Equal(t, 1, strings.Count(log.String(), "phase=turn"))
		})
	}
}

// TestKind_FormerNames renames a kind. Every reader finds its machines under the new name, with
// their history and archive, even after the list of former names is removed. An older release can
// still use them.
func TestKind_FormerNames(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		ctx, opt := t.Context(), savepoint.Options{Archive: dbtest.NewShelf()}
		var pos uint64
		dbtest.UseWith(t, at, opt, table.Kind(), func(s *savepoint.Store[table.State]) {
			table.Begin(t, s, "g", 3)
			_, err := s.Compact(ctx, "g", savepoint.AtSeq(2))
			require.NoError(t, err)
			pos = table.Begin(t, s, "h", 1).Pos
		})
		renamed := table.Kind()
		renamed.Name, renamed.FormerNames = "round", []string{"tabel", "table"}
		dbtest.UseWith(t, at, opt, renamed, func(s *savepoint.Store[table.State]) {
			h, err := s.Append(ctx, "g", &table.Noted{Text: "renamed"}, savepoint.IfSeq(4))
			require.NoError(t, err)
			assert.Equal(t, []any{"round", "g", uint64(5)}, []any{h.Kind, h.ID, h.Seq})
			rep, err := s.Unarchive(ctx, "g")
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Records)
			infos, err := s.DB().Kinds(ctx)
			require.NoError(t, err)
			require.Len(t, infos, 1)
			assert.Equal(t, []any{"round", "table", int64(2), true}, []any{infos[0].Name, infos[0].StoredAs, infos[0].Machines, infos[0].Registered})
			events := []any{table.Deal(), table.Plays[0], table.Plays[1], table.Plays[2], &table.Noted{Text: "renamed"}}
			for _, q := range []savepoint.Query{{}, {Kind: "round"}, {Kind: "round", ID: "g"}} {
				page, err := s.DB().Query(ctx, q)
				if errors.Is(err, savepoint.ErrUnsupported) { // the in-memory engine, wrapped to survive Close
					continue
				}
				require.NoError(t, err)
				assert.Len(t, page.Records, map[string]int{"": 7, "g": 5}[q.ID])
				for _, r := range page.Records {
					assert.Equal(t, "round", r.Kind)
					assert.Equal(t, events[r.Seq-1], r.Event, "the event has its Go type, and is not a Doc")
				}
			}
			for r, err := range s.DB().Feed(ctx, pos) {
				if errors.Is(err, savepoint.ErrUnsupported) {
					break
				}
				require.NoError(t, err)
				assert.Equal(t, []any{"round", "g", &table.Noted{Text: "renamed"}}, []any{r.Kind, r.ID, r.Event})
				break
			}
			_, err = savepoint.Register(s.DB(), table.Kind())
			dbtest.AssertError(t, err, nil, `belong to the registered kind "round"`)
			_, err = s.Append(ctx, "g", &table.Noted{}, savepoint.IfSeq(3))
			dbtest.AssertError(t, err, savepoint.ErrConflict, `round "g"`)
		})
		renamed.FormerNames = nil
		dbtest.UseWith(t, at, opt, renamed, func(s *savepoint.Store[table.State]) {
			table.Note(t, s, "g", 1)
			v, err := s.Verify(ctx, "g")
			require.NoError(t, err)
			assert.True(t, v.OK(), "%v", v.Divergences)
		})
		dbtest.UseWith(t, at, opt, table.Kind(), func(s *savepoint.Store[table.State]) {
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			assert.Equal(t, uint64(6), st.Seq)
		})
	})
}

// TestKind_FormerNames_Refused checks that former names are rejected if using them would hide
// machines.
func TestKind_FormerNames_Refused(t *testing.T) {
	at := dbtest.Somewhere(t)
	lobby := table.Kind()
	lobby.Name = "lobby"
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
		table.Begin(t, s, "g", 1)
		table.Begin(t, s, "h", 1)
		lobbies, err := savepoint.Register(s.DB(), lobby)
		require.NoError(t, err)
		table.Begin(t, lobbies, "new", 1)
	})
	path, o := at(savepoint.Options{})
	db := dbtest.Open(t, path, o)
	lobby.FormerNames = []string{"table"}
	_, err := savepoint.Register(db, lobby)
	var ke *savepoint.KindError
	require.ErrorAs(t, err, &ke)
	dbtest.AssertError(t, err, nil, `1 under "lobby", 2 under "table"`, "purge")
	assert.True(t, ke.Mismatch)
	s := table.Register(t, db)
	lobby.Name = "hall"
	_, err = savepoint.Register(db, lobby)
	require.ErrorAs(t, err, &ke)
	dbtest.AssertError(t, err, nil, `belong to the registered kind "table"`)
	lobby.FormerNames = []string{"\n"}
	_, err = savepoint.Register(db, lobby)
	dbtest.AssertError(t, err, nil, "FormerNames", "control character")
	assert.Equal(t, uint64(2), dbtest.Load(t, s, "g").Seq)
}
