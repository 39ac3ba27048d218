package kinds_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// openLogged opens an in-memory database. The returned function closes it and returns the logged
// warnings and errors.
func openLogged(t *testing.T) (*savepoint.DB, func() string) {
	var log bytes.Buffer
	handler := slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Logger: slog.New(handler)})
	return db, func() string {
		require.NoError(t, db.Close())
		return log.String()
	}
}

const largeQuarry = 200_000 // a digest every 4,096 records

// rehearsalOf returns the findings for the kinds that register adds.
func rehearsalOf(t *testing.T, path string, o savepoint.Options, register func(*savepoint.DB) error) (rep findings.Report, err error) {
	t.Helper()
	o.ReadOnly, o.Logger = true, slog.New(slog.DiscardHandler)
	db, err := savepoint.Open(path, &o)
	if err != nil {
		return rep, err
	}
	defer db.Close()
	if err = register(db); err == nil {
		err = bridge.Of(db).Rehearse(t.Context(), &rep)
	}
	return rep, err
}

func registering[S any](k savepoint.Kind[S]) func(*savepoint.DB) error {
	return func(db *savepoint.DB) error {
		_, err := savepoint.Register(db, k)
		return err
	}
}

// requireRehearsed checks that an unchanged release passes, and on how many machines.
func requireRehearsed(t *testing.T, machines, skipped int, path string, o savepoint.Options, changes ...func(*rallyKind)) {
	t.Helper()
	rep, err := rehearsalOf(t, path, o, registering(newRallyKind(changes...)))
	require.NoError(t, err)
	require.Equal(t, machines, rep.Machines)
	require.Len(t, rep.Skipped, skipped)
}

// traffic counts the machines that an engine reads and writes.
type traffic struct{ read, written atomic.Int64 }

// tappedEngine returns an engine that survives Close, and its traffic.
func tappedEngine() (*faulty.Memory, *traffic) {
	n := new(traffic)
	return faulty.NewMemory(
		faulty.KeepOpen(),
		faulty.AfterLoad(func(string, engine.LoadRange) { n.read.Add(1) }),
		faulty.BeforeScanned(func() error { n.read.Add(1); return nil }),
		faulty.Fault{Commit: func(c faulty.Commit) error {
			n.written.Add(int64(len(c.Steps)))
			return c.Run()
		}},
	), n
}

// given is an event that replaces a state of any type, and holds a second value of that type.
type given[S any] struct{ To, Was S }

func (e given[S]) Apply(s *S, _ savepoint.Meta) error { *s = e.To; return nil }

// givenKind returns a kind with a state of any type.
func givenKind[S any](version savepoint.Version, without ...string) savepoint.Kind[S] {
	return savepoint.Kind[S]{Name: "purse", Version: version, Without: without, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off},
		Events: savepoint.Events[S]{"given": given[S]{}}, Unrecorded: true}
}

// raceV1 and race are the old and new versions of a state. The new one cannot be converted back,
// because it keeps only the sum of the laps.
type raceV1 struct {
	Laps []int
	Last string
}

type race struct{ Sum, Count int }

type lapV1 struct{ Time int }

func (e lapV1) Apply(r *raceV1, m savepoint.Meta) error {
	r.Laps, r.Last = append(r.Laps, e.Time), fmt.Sprint(m.Actor, m.Seq, m.Time.UnixMicro())
	return nil
}

type lap struct{ Time int }

func (e lap) Apply(r *race, _ savepoint.Meta) error {
	r.Sum, r.Count = r.Sum+e.Time, r.Count+1
	return nil
}

func raceKindV1(st savepoint.Strategy) savepoint.Kind[raceV1] {
	return savepoint.Kind[raceV1]{Name: "race", Strategy: st, Events: savepoint.Events[raceV1]{"lap": lapV1{}}, Unrecorded: true}
}

// raceKind returns version 2 of the kind, which prunes every snapshot that it can.
func raceKind(st savepoint.Strategy) savepoint.Kind[race] {
	return savepoint.Kind[race]{Name: "race", Strategy: st, Version: v2, Events: savepoint.Events[race]{"lap": lap{}}, Unrecorded: true,
		Snapshot: savepoint.SnapshotPolicy{Events: 1, Keep: 1},
		Migrations: []savepoint.Migration{{From: v1, To: v2, Up: savepoint.StructMigration(func(o raceV1) (r race, _ error) {
			for _, n := range o.Laps {
				r.Sum, r.Count = r.Sum+n, r.Count+1
			}
			return r, nil
		})}}}
}

// tryWith opens the place and registers the kind. It returns the state of machine "a", or the error
// that rejected the kind.
func tryWith[S any](t *testing.T, at dbtest.Place, o savepoint.Options, k savepoint.Kind[S]) (st savepoint.State[S], err error) {
	t.Helper()
	path, opts := at(o)
	db, err := savepoint.Open(path, opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, k)
	if err != nil {
		return st, err
	}
	st, err = s.Load(t.Context(), "a")
	require.NoError(t, err)
	return st, nil
}
