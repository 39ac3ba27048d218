//go:build slow

package kinds_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// bothPays is the event pays in a newer release.
type bothPays struct{ N int }

func (e bothPays) Apply(c *silverCards, _ savepoint.Meta) error {
	c.Gold, c.Silver = c.Gold+e.N, c.Silver+e.N
	return nil
}

// looks maps method names to functions that read machine "a" with that method.
var looks = map[string]func(t *testing.T, s *savepoint.Store[cards]) error{
	"nothing":    func(*testing.T, *savepoint.Store[cards]) error { return nil },
	"Store.Load": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.Load(t.Context(), "a")) },
	"Store.View": func(t *testing.T, s *savepoint.Store[cards]) error { return s.View(t.Context(), "a", lookedAt) },
	"Store.At": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.At(t.Context(), "a", savepoint.AtSeq(2)))
	},
	"DB.Rehearse":  func(t *testing.T, s *savepoint.Store[cards]) error { return s.DB().Rehearse(t.Context()) },
	"Store.Warm":   func(t *testing.T, s *savepoint.Store[cards]) error { return s.Warm(t.Context(), "a", "b") },
	"Store.Verify": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.Verify(t.Context(), "a")) },
	"Store.Events": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.Events(t.Context(), "a", savepoint.EventRange{}))
	},
	"Store.Revisions":  func(t *testing.T, s *savepoint.Store[cards]) error { return drain(s.Revisions(t.Context(), "a")) },
	"Store.Recoveries": func(t *testing.T, s *savepoint.Store[cards]) error { return drain(s.Recoveries(t.Context(), "a")) },
	"Store.Snapshots": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.Snapshots(t.Context(), "a", savepoint.SnapshotRange{}))
	},
	"Store.List": func(t *testing.T, s *savepoint.Store[cards]) error {
		return errors.Join(drain(s.List(t.Context(), savepoint.ListOptions{})), drain(s.List(t.Context(), savepoint.ListOptions{Label: "turn 0"})))
	},
	"Store.Query": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Query(t.Context(), savepoint.Query{}))
	},
	"Store.Watch": func(t *testing.T, s *savepoint.Store[cards]) error {
		return first(t, func(ctx context.Context) iter.Seq2[savepoint.Record[cards], error] { return s.Watch(ctx, "a", 0) })
	},
	"Store.MachineStats": func(t *testing.T, s *savepoint.Store[cards]) error {
		_, _, err := s.MachineStats(t.Context(), "a")
		return errors.Join(err, second(s.Load(t.Context(), "a")))
	},
	"Store.MigrationStatus": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.MigrationStatus(t.Context())) },
	"Store.Update": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Update(t.Context(), "a", readOnly))
	},
	"Store.GoUpdate": func(t *testing.T, s *savepoint.Store[cards]) error {
		return s.GoUpdate(t.Context(), "a", readOnly).Err()
	},
	"Store.Append": func(t *testing.T, s *savepoint.Store[cards]) error {
		_, err := s.Append(t.Context(), "a", pays{5}, savepoint.IfSeq(99))
		if !errors.Is(err, savepoint.ErrConflict) {
			return fmt.Errorf("it is not refused: %w", err)
		}
		return nil
	},
	"Store.Rebuild": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Rebuild(t.Context(), "a", savepoint.RebuildOptions{DryRun: true}))
	},
	"Store.Recover": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Recover(t.Context(), "a", savepoint.RecoverOptions{DryRun: true}))
	},
	"Store.Migrate": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Migrate(t.Context(), savepoint.MigrateOptions{}))
	},
	"Store.In": func(t *testing.T, s *savepoint.Store[cards]) error {
		return s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			for _, id := range []string{"a", "b"} {
				m, err := s.In(tx, id)
				if err != nil {
					return err
				}
				_ = m.State().Gold
			}
			return nil
		})
	},
	"DB.Update": func(t *testing.T, s *savepoint.Store[cards]) error { // it plays another game
		return s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			_, err := s.In(tx, "a")
			m, err2 := s.In(tx, "other")
			return errors.Join(err, err2, m.Append(pays{1}))
		})
	},
	"Ref.Load": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.Ref("a").Load(t.Context())) },
	"Ref.View": func(t *testing.T, s *savepoint.Store[cards]) error { return s.Ref("a").View(t.Context(), lookedAt) },
	"Ref.At": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Ref("a").At(t.Context(), savepoint.Latest()))
	},
	"Ref.Update": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Ref("a").Update(t.Context(), readOnly))
	},
	"DB.Events": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.DB().Events(t.Context(), "cards", "a", savepoint.EventRange{}))
	},
	"DB.States": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.DB().States(t.Context(), "cards", "a", savepoint.Latest()))
	},
	"DB.Snapshots": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.DB().Snapshots(t.Context(), "cards", "a", savepoint.SnapshotRange{}))
	},
	"DB.List": func(t *testing.T, s *savepoint.Store[cards]) error {
		return drain(s.DB().List(t.Context(), "cards", savepoint.ListOptions{}))
	},
	"DB.Query": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.DB().Query(t.Context(), savepoint.Query{Kind: "cards"}))
	},
	"DB.Feed": func(t *testing.T, s *savepoint.Store[cards]) error {
		return first(t, func(ctx context.Context) iter.Seq2[savepoint.AnyRecord, error] { return s.DB().Feed(ctx, 0) })
	},
	"DB.PreviewExpiry": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.DB().PreviewExpiry(t.Context(), time.Nanosecond))
	},
	"DB.RecoverAll": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.DB().RecoverAll(t.Context(), savepoint.RecoverAllOptions{Warm: true, Partial: true}))
	},
	"DB.Kinds":   func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.DB().Kinds(t.Context())) },
	"DB.Buckets": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.DB().Buckets(t.Context())) },
	"DB.Damages": func(t *testing.T, s *savepoint.Store[cards]) error { return second(s.DB().Damages(t.Context())) },
	"DB.Flush": func(t *testing.T, s *savepoint.Store[cards]) error {
		return errors.Join(second(s.Load(t.Context(), "a")), s.DB().Flush(t.Context()))
	},
	"Store.Compact": func(t *testing.T, s *savepoint.Store[cards]) error {
		return second(s.Compact(t.Context(), "a", savepoint.Latest()))
	},
	"DB.Retain": func(t *testing.T, s *savepoint.Store[cards]) error {
		return errors.Join(second(s.Load(t.Context(), "a")), second(s.DB().Retain(t.Context())))
	},
}

// notLooks lists the other methods, which either write on purpose or do not involve machines.
var notLooks = map[string][]string{
	"Store": {"DB", "Delete", "DeleteSnapshot", "Fork", "Go", "Kind", "Mark", "Purge", "Redact", "RedactWith", "Ref", "RunTimers", "Save", "Snapshot", "Unarchive"},
	"Ref":   {"Append", "Go", "GoUpdate"},
	"DB": {"Backup", "BackupFile", "BeforeClose", "Close", "Downtime", "FeedPos", "ForgetDamages", "Health", "KeyUse", "Logger", "Shared", "OpenReport", "Outcome", "ParsePosition", "Path", "Pause", "PositionText",
		"Quarantined", "Rekey", "SaveFeedPos", "Shutdown", "Stats", "Vacuum"},
}

func second(_ any, err error) error              { return err }
func lookedAt(*savepoint.State[cards]) error     { return nil }
func readOnly(m *savepoint.Machine[cards]) error { _ = m.State().Gold; return nil }

func drain[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

// first returns the error of the first element, if one arrives within a short time.
func first[T any](t *testing.T, all func(context.Context) iter.Seq2[T, error]) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	for _, err := range all(ctx) {
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	return nil
}

// stored returns the engine's data for the test's cards machines, and the kind's note.
func stored(t *testing.T, e engine.Engine) (all []string) {
	t.Helper()
	note, err := e.Note(t.Context(), "kind/cards")
	require.NoError(t, err)
	all = append(all, fmt.Sprintf("%q", note))
	for _, id := range []string{"a", "b"} {
		want := engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All, Events: true, To: engine.All}
		h, err := e.Load(t.Context(), record.MachineKey("cards", id), want, func(it engine.Item) error {
			all = append(all, fmt.Sprintf("%s %v %d %q", id, it.Part, it.Seq, it.Bytes))
			return it.Err
		})
		require.NoError(t, err)
		all = append(all, fmt.Sprintf("%s head %d %q", id, h.Seq, h.Bytes))
	}
	return all
}

// TestLooks_StoreNothing kills a release whose games have one more field than in the previous
// release. It then starts the previous release, reads the games in every way, and closes it. The
// stored games must be unchanged. Removing old records changes what is stored, but not the state of
// any game.
func TestLooks_StoreNothing(t *testing.T) {
	t.Parallel()
	for typ, except := range map[reflect.Type][]string{
		reflect.TypeFor[*savepoint.Store[cards]](): notLooks["Store"],
		reflect.TypeFor[*savepoint.DB]():           notLooks["DB"],
		reflect.TypeFor[savepoint.Ref[cards]]():    notLooks["Ref"],
	} {
		name := map[reflect.Kind]string{reflect.Struct: "Ref"}[typ.Kind()]
		if typ.Kind() == reflect.Pointer {
			name = map[bool]string{true: "DB", false: "Store"}[typ == reflect.TypeFor[*savepoint.DB]()]
		}
		for m := range typ.Methods() {
			assert.NotEqual(t, looks[name+"."+m.Name] != nil, slices.Contains(except, m.Name), "%s.%s: does it look at machines, or change them?", name, m.Name)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		quiet := slog.New(slog.DiscardHandler)
		for _, st := range long.Pick(dbtest.Strategies[:1], dbtest.Strategies) {
			for _, shared := range []bool{false, true} {
				older, newer := cardsOf[cards](pays{}), cardsOf[silverCards](bothPays{})
				older.Strategy, newer.Strategy, newer.Snapshot.Events = st, st, 3
				older.Labels = func(c *cards) []string { return []string{fmt.Sprint("turn ", c.Turn)} }
				older.Retention = savepoint.RetentionPolicy{MaxRecords: 1, Batch: 1}
				for name, look := range looks {
					at := fmt.Sprint(name, ", ", st, ", shared ", shared)
					e := memory.New()
					process := e.Share()
					db, err := savepoint.Open("games", &savepoint.Options{Engine: process, Logger: quiet})
					require.NoError(t, err)
					s, err := savepoint.Register(db, newer)
					require.NoError(t, err)
					for i := range 4 {
						for _, id := range []string{"a", "b"} {
							_, err := s.Append(t.Context(), id, bothPays{i})
							require.NoError(t, err)
						}
					}
					require.NoError(t, process.Close()) // simulates a kill
					_ = db.Close()
					before := stored(t, e)

					db, err = savepoint.Open("games", &savepoint.Options{Engine: e.Share(), Logger: quiet, AcceptLossOf: []string{"cards:Silver"}, Shared: shared})
					require.NoError(t, err)
					old, err := savepoint.Register(db, older)
					require.NoError(t, err)
					if err := look(t, old); st != savepoint.SnapshotOnly || !errors.Is(err, savepoint.ErrUnsupported) {
						require.NoError(t, err, at)
					}
					synctest.Wait() // for the work that Register starts in the background
					require.NoError(t, db.Close(), at)
					now := stored(t, e)
					if shared || name == "DB.Update" { // with shared, Register stores the kind's note; DB.Update plays another game
						before, now = before[1:], now[1:]
					}
					if name != "DB.Retain" && name != "Store.Compact" { // these remove records
						require.Equal(t, before, now, at)
					}
					dbtest.Use(t, func(o savepoint.Options) (string, *savepoint.Options) { o.Engine = e.Share(); return "games", &o }, newer, func(s *savepoint.Store[silverCards]) {
						for _, id := range []string{"a", "b"} {
							st, err := s.Load(t.Context(), id)
							require.NoError(t, err)
							require.Equal(t, silverCards{Gold: 6, Silver: 6}, st.Value, at)
						}
					})
				}
			}
		}
	})
}
