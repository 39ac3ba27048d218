//go:build slow

package cli_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
)

//lint:file-ignore SA1019 MigrateOptions.Restore and TakeBack must keep working.

// runAs runs a command in a binary that has the kind k. The cache is off, so that it cannot hide a
// machine that fails to load.
func runAs[S any](t *testing.T, k savepoint.Kind[S], stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &errs, cli.Kind(k),
		cli.Options(&savepoint.Options{Cache: savepoint.CacheOptions{Off: true}}))
	return code, out.String(), errs.String()
}

// moved exports a file and imports it into a new one, whose path it returns. A second import must
// find that all records exist.
func moved[S any](t *testing.T, k savepoint.Kind[S], path string) string {
	t.Helper()
	code, lines, errs := runAs(t, k, "", "export", path)
	require.Zero(t, code, errs)
	to := filepath.Join(t.TempDir(), "imported.db")
	code, _, errs = runAs(t, k, lines, "import", to)
	require.Zero(t, code, errs)
	code, out, errs := runAs(t, k, lines, "import", to)
	require.Zero(t, code, errs)
	require.Regexp(t, "^0 records", out)
	return to
}

// deployment is a database that two versions of an application use alternately. It logs what they
// observe.
type deployment struct {
	t        *testing.T
	path     string
	strategy savepoint.Strategy
	rng      *rand.Rand
	now      time.Time
	log      []string
}

// saw logs a result, or the class of the error.
func (d *deployment) saw(what string, result any, err error) {
	if err != nil {
		result = "failed"
		for _, known := range []error{savepoint.ErrNewer, savepoint.ErrCorrupt, savepoint.ErrQuarantined, savepoint.ErrCompacted, savepoint.ErrDeleted, savepoint.ErrNoPoint} {
			if errors.Is(err, known) {
				result = known
			}
		}
	}
	d.log = append(d.log, fmt.Sprint(what, ": ", result))
}

// stopsEarly marks a compaction that could not compute a state of the other version, and so has
// stopped at a snapshot.
const stopsEarly = "stops at snapshot "

// serve runs random operations with one version, reads every point of every machine, and may roll
// back to version 1. It reports whether all machines are at version 1 afterwards.
func serve[S any](d *deployment, k savepoint.Kind[S], event func(int) savepoint.Event[S], operations int) bool {
	ctx, rng := d.t.Context(), d.rng
	db := must(savepoint.Open(d.path, &savepoint.Options{Now: func() time.Time { return d.now }, Logger: slog.New(slog.DiscardHandler), NoVerify: true, RetainEvery: -1}))
	defer db.Close()
	k.Strategy = d.strategy
	s := must(savepoint.Register(db, k))
	ids := []string{"a", "b", "c"}
	for range operations {
		d.now = d.now.Add(time.Millisecond)
		id, n := ids[rng.IntN(len(ids))], rng.IntN(6)
		var result any
		var err error
		op := rng.IntN(14)
		switch op {
		default:
			var h savepoint.Head
			h, err = s.Append(ctx, id, event(10+n), savepoint.Key(fmt.Sprint(k.Version, n)))
			result = fmt.Sprint(h.Seq, h.Repeated)
		case 0, 1, 2:
			point := []savepoint.Point{savepoint.BeforeLast(), savepoint.BeforeLast(), savepoint.BeforeUndo()}[op]
			_, err = s.Update(ctx, id, func(m *savepoint.Machine[S]) error { return m.RevertTo(point) })
		case 3:
			_, err = s.Delete(ctx, id)
		case 4:
			_, err = s.Mark(ctx, id, uint64(n+1), errors.New("disputed"))
		case 5:
			_, err = s.Snapshot(ctx, id, savepoint.Tag("kept"))
		case 6:
			var rep *report.Compact
			if rep, err = s.Compact(ctx, id, savepoint.AtSeq(uint64(2*n))); err == nil && rep.Base < uint64(2*n) {
				result = fmt.Sprint(stopsEarly, rep.Base)
			}
		case 7:
			_, err = s.Migrate(ctx, savepoint.MigrateOptions{})
		}
		d.saw(fmt.Sprint(k.Version, " operation ", op, " on ", id), result, err)
	}
	back := k.Version == v1
	if mode := rng.IntN(3); !back && mode > 0 && operations > 0 {
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: mode == 2, TakeBack: true})
		d.saw("rollback", rep.Changes, err)
		back = err == nil
	}
	for _, id := range ids {
		var base uint64
		optional := map[uint64]bool{}
		for info := range s.Snapshots(ctx, id, savepoint.SnapshotRange{}) {
			optional[info.Seq] = info.Version != v1 && len(info.Tags) == 0
			if info.Base {
				base = info.Seq
			}
		}
		for seq := range uint64(40) {
			st, err := s.At(ctx, id, savepoint.AtSeq(seq))
			// A compaction keeps the last snapshot before a change of version. No migration stores one
			// of version 2 there, and an export omits those that follow no move.
			if seq < base && optional[seq] && (err == nil || errors.Is(err, savepoint.ErrNewer)) {
				err = savepoint.ErrCompacted
			}
			d.saw(fmt.Sprint(k.Version, " ", id, " at ", seq), fmt.Sprint(st.Value, st.Version, st.Phase, st.Updated), err)
		}
	}
	return back
}

// TestExport_AcrossVersions upgrades and rolls back a database at random, imports it at some point,
// and continues with the same operations in both files. They must behave alike.
func TestExport_AcrossVersions(t *testing.T) {
	t.Parallel()
	old, next := tins, chests
	old.Phase = func(s *tin) string { return []string{"even", "odd"}[s.Coins%2] }
	next.Phase = func(s *chest) string { return []string{"pair", "impair"}[s.Gold%2] }
	old.Legal = map[string][]string{"even": {"odd"}, "odd": {"even"}}
	old.Snapshot = savepoint.SnapshotPolicy{OnClose: savepoint.Off, OnError: savepoint.On}
	next.Snapshot = old.Snapshot
	round := func(d *deployment, older bool, operations int) bool {
		if older {
			return serve(d, old, func(n int) savepoint.Event[tin] { return got{n} }, operations)
		}
		return serve(d, next, func(n int) savepoint.Event[chest] { return earned{n} }, operations)
	}
	parted := 0
	for seed := range long.Seeds(t, long.N(t, long.Pick(3, 12), 400)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		original := deployment{t: t, path: filepath.Join(t.TempDir(), "original.db"), rng: rng, now: time.Unix(1.8e9, 0)}
		original.strategy = []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly}[seed%3]
		old.Strategy, next.Strategy = original.strategy, original.strategy
		back := round(&original, true, 10)
		for range rng.IntN(4) {
			back = round(&original, back && rng.IntN(3) == 0, 10)
		}
		imported := original
		if back && rng.IntN(2) == 0 {
			imported.path = moved(t, old, original.path)
		} else {
			imported.path = moved(t, next, original.path)
		}
		for _, d := range []*deployment{&original, &imported} {
			d.log, d.rng = nil, rand.New(rand.NewPCG(seed, 1))
			back := back
			round(d, back, 0)
			for range 3 {
				back = round(d, back && d.rng.IntN(2) == 0, 8)
			}
		}
		require.Len(t, imported.log, len(original.log), "seed %d", seed)
		for i, line := range original.log {
			// An export omits the snapshots of full-state records, so such a compaction may stop earlier.
			if line != imported.log[i] && strings.Contains(imported.log[i], stopsEarly) {
				parted++
				require.LessOrEqual(t, parted, long.Pick(0, 12), "seed %d, line %d", seed, i)
				break
			}
			require.Equal(t, line, imported.log[i], "seed %d, line %d", seed, i)
		}
	}
}

// doubled is the event earned, with a rule that changed in version 2.
type doubled earned

func (e doubled) Apply(c *chest, _ savepoint.Meta) error { c.Gold += 2 * e.Gold; return nil }

// TestExport_OlderSnapshots checks that a state which version 1 has computed survives an import by
// a version that would compute another one, and that a rollback finds it after a compaction.
func TestExport_OlderSnapshots(t *testing.T) {
	t.Parallel()
	ctx, path, next := t.Context(), filepath.Join(t.TempDir(), "from.db"), chests
	next.Events = savepoint.Events[chest]{"earned": doubled{}}
	within(t, path, tins, func(s *savepoint.Store[tin]) {
		must(s.Append(ctx, "idle", got{7}))
		must(s.Append(ctx, "played", got{7}))
	})
	within(t, path, next, func(s *savepoint.Store[chest]) { must(s.Append(ctx, "played", doubled{1})) })
	within(t, moved(t, next, path), next, func(s *savepoint.Store[chest]) {
		assert.Equal(t, 7, must(s.Load(ctx, "idle")).Value.Gold)
		must(s.Compact(ctx, "played", savepoint.Latest()))
		must(s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true, TakeBack: true}))
		assert.Equal(t, 7, must(s.Load(ctx, "played")).Value.Gold)
	})
}

// TestExport_OlderDeletion moves a compacted machine whose last state of version 1 is a deletion.
func TestExport_OlderDeletion(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	old, next, path := eventSourced(t)
	within(t, path, old, func(s *savepoint.Store[tin]) { must(s.Delete(ctx, "a")) })
	within(t, path, next, func(s *savepoint.Store[chest]) {
		must(s.Append(ctx, "a", earned{10}))
		must(s.Compact(ctx, "a", savepoint.Latest()))
	})
	within(t, moved(t, next, path), next, func(s *savepoint.Store[chest]) {
		_, err := s.At(ctx, "a", savepoint.AtSeq(3))
		assert.ErrorIs(t, err, savepoint.ErrDeleted)
	})
}

// TestAt_CompactedAfterNewerSnapshot reads a compacted point whose nearest snapshot is of a version
// that was rolled back.
func TestAt_CompactedAfterNewerSnapshot(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	old, next, path := eventSourced(t)
	var tagged uint64
	within(t, path, next, func(s *savepoint.Store[chest]) {
		tagged = must(s.Append(ctx, "a", earned{10})).Seq
		must(s.Snapshot(ctx, "a", savepoint.Tag("kept")))
		must(s.Append(ctx, "a", earned{10}))
		must(s.Migrate(ctx, savepoint.MigrateOptions{To: v1}))
	})
	within(t, path, old, func(s *savepoint.Store[tin]) {
		for range 2 {
			must(s.Append(ctx, "a", got{1}))
		}
		must(s.Compact(ctx, "a", savepoint.Latest()))
		_, err := s.At(ctx, "a", savepoint.AtSeq(tagged))
		assert.ErrorIs(t, err, savepoint.ErrNewer)
		_, err = s.At(ctx, "a", savepoint.AtSeq(tagged+1))
		assert.ErrorIs(t, err, savepoint.ErrCompacted)
	})
}

// TestImport_KeepsVersions checks that an import by a later version, major or minor, stores nothing
// of that version, whatever its snapshot policy is.
func TestImport_KeepsVersions(t *testing.T) {
	t.Parallel()
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "from.db")
	within(t, path, tins, func(s *savepoint.Store[tin]) {
		for _, id := range []string{"marked", "deleted", "tagged"} {
			must(s.Append(ctx, id, got{7}))
		}
		must(s.Mark(ctx, "marked", 1, errors.New("disputed")))
		must(s.Delete(ctx, "deleted"))
		must(s.Snapshot(ctx, "tagged", savepoint.Tag("kept")))
	})
	major, minor := chests, tins
	major.Snapshot = savepoint.SnapshotPolicy{Events: 1, OnError: savepoint.On}
	minor.Snapshot, minor.Version = major.Snapshot, savepoint.V(1, 1, 0)
	lines := good(t, "export", path)
	for _, kind := range []cli.Option{cli.Kind(major), cli.Kind(minor)} {
		to := filepath.Join(t.TempDir(), "new.db")
		var out bytes.Buffer
		require.Zero(t, cli.Run(ctx, []string{"import", to}, strings.NewReader(lines), &out, &out, kind), &out)
		within(t, to, tins, func(s *savepoint.Store[tin]) {
			for _, id := range []string{"marked", "deleted", "tagged"} {
				for info, err := range s.Snapshots(ctx, id, savepoint.SnapshotRange{}) {
					require.NoError(t, err)
					assert.Equal(t, v1, info.Version, "%s at %d", id, info.Seq)
				}
			}
			assert.Equal(t, 7, must(s.At(ctx, "tagged", savepoint.AtSnapshot(1))).Value.Coins)
		})
	}

	// A minor version follows its predecessor without a migration.
	within(t, path, minor, func(s *savepoint.Store[tin]) { must(s.Append(ctx, "marked", got{1})) })
	within(t, moved(t, minor, path), minor, func(s *savepoint.Store[tin]) {
		assert.Equal(t, 8, must(s.Load(ctx, "marked")).Value.Coins)
	})
}

// TestImport_SnapshotOnly imports the events of version 1 into a version 2 that keeps none. Those
// of an export stay in the log, as they do in the original. Those of another log cannot be stored.
func TestImport_SnapshotOnly(t *testing.T) {
	t.Parallel()
	_, next, path := eventSourced(t)
	next.Strategy = savepoint.SnapshotOnly
	within(t, moved(t, next, path), next, func(s *savepoint.Store[chest]) {
		assert.Equal(t, 1, must(s.At(t.Context(), "a", savepoint.AtSeq(1))).Value.Gold)
		assert.Equal(t, 3, must(s.Load(t.Context(), "a")).Value.Gold)
	})
	code, _, errs := runAs(t, next, `{"kind":"purse","id":"b","event":"got","version":"1.0.0"}`, "import", path)
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, "SnapshotOnly strategy cannot store an event of version 1.0.0")
	assert.NotContains(t, good(t, "export", path), `"id":"b"`)
}

// TestImport_OlderMachine offers a new event to a machine that has not been migrated.
func TestImport_OlderMachine(t *testing.T) {
	t.Parallel()
	_, next, path := eventSourced(t)
	code, _, errs := runAs(t, next, `{"kind":"purse","id":"a","seq":3,"event":"earned","data":{"Gold":1}}`, "import", path)
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, "the machine is at version 1.0.0: migrate it")
}

// TestImport_NewerMachine checks that a binary does not import a machine that it could not load.
func TestImport_NewerMachine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from.db"), filepath.Join(dir, "to.db")
	within(t, from, chests, func(s *savepoint.Store[chest]) { must(s.Append(t.Context(), "a", earned{10})) })
	code, _, errs := runAs(t, tins, good(t, "export", from), "import", to)
	assert.Equal(t, 3, code)
	assert.Regexp(t, "line 1: this binary cannot compute the latest state of purse/a: .* version 2.0.0, but the application has 1.0.0", errs)
	assert.NoFileExists(t, to)
}

// TestExport_RenamedKind moves the machines of a kind whose application no longer lists its former
// name.
func TestExport_RenamedKind(t *testing.T) {
	t.Parallel()
	path, renamed := filepath.Join(t.TempDir(), "from.db"), tins
	write := func(s *savepoint.Store[tin]) { must(s.Append(t.Context(), "a", got{1})) }
	within(t, path, tins, write)
	renamed.Name, renamed.FormerNames = "tin", []string{tins.Name}
	within(t, path, renamed, write)
	renamed.FormerNames = nil
	within(t, moved(t, renamed, path), renamed, func(s *savepoint.Store[tin]) {
		assert.Equal(t, 2, must(s.Load(t.Context(), "a")).Value.Coins)
	})
	code, _, errs := runAs(t, renamed, good(t, "export", path), "import", filepath.Join(t.TempDir(), "new.db"))
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, `Go types of kind "purse" (if the kind was renamed, list this name in Kind.FormerNames)`)
}

// TestImport_DocumentVersions imports documents of several versions without their application.
func TestImport_DocumentVersions(t *testing.T) {
	t.Parallel()
	var lines string
	for n, version := range []string{"2.0.0", "1.0.0", "3.0.0"} {
		lines += fmt.Sprintf(`{"kind":"room","id":"r%d","seq":1,"pos":%d,"event":"update","version":%q}`+"\n", n, n+1, version)
	}
	code, out, errs := withPurses(t, lines, "import", filepath.Join(t.TempDir(), "new.db"))
	assert.Zero(t, code, errs)
	assert.Contains(t, out, "3 records of 3 machines imported")
}

// TestImport_EarlierReleases imports the same games as exported by each earlier release.
func TestImport_EarlierReleases(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"0.1.0", "0.2.0"} {
		t.Run(release, func(t *testing.T) {
			ctx, path := t.Context(), filepath.Join(t.TempDir(), "new.db")
			lines := string(must(os.ReadFile("testdata/export-" + release + ".jsonl")))
			for range 2 {
				code, _, errs := runAs(t, chests, lines, "import", path)
				require.Zero(t, code, errs)
				assert.Contains(t, errs, "missing lines cannot be detected")
			}
			within(t, path, chests, func(s *savepoint.Store[chest]) {
				for id, gold := range map[string]int{"old": 7, "migrated": 27, "compacted": 37, "new": 40} {
					assert.Equal(t, gold, must(s.Load(ctx, id)).Value.Gold, id)
					assert.Empty(t, must(s.Verify(ctx, id)).Divergences, id)
				}
				assert.True(t, must(s.Append(ctx, "new", earned{50}, savepoint.Key("order"))).Repeated)
				must(s.Compact(ctx, "migrated", savepoint.Latest()))
				must(s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true, TakeBack: true}))
			})
			within(t, path, tins, func(s *savepoint.Store[tin]) {
				assert.Equal(t, 7, must(s.Load(ctx, "old")).Value.Coins)
				assert.Equal(t, 7, must(s.Load(ctx, "migrated")).Value.Coins)
				_, err := s.Load(ctx, "deleted")
				assert.ErrorIs(t, err, savepoint.ErrDeleted)
			})
		})
	}
}
