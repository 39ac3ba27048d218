//go:build slow

package kinds_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// brokenAdd is the event added in a release whose Apply has a bug: it returns an error or panics.
type brokenAdd struct {
	N    int64
	Slot string
}

func (e brokenAdd) Apply(*tally.State, savepoint.Meta) error {
	if e.N%2 == 0 {
		panic("Apply is broken")
	}
	return errors.New("Apply is broken")
}

// TestProgramError_EachFunction breaks each function that a replay calls, under each strategy. The
// error is a ProgramError that names the machine and the record, never corruption. Nothing is
// quarantined or discarded, and a fixed release can read everything.
func TestProgramError_EachFunction(t *testing.T) {
	broken := map[string]func(k *savepoint.Kind[tally.State]){
		"Apply": func(k *savepoint.Kind[tally.State]) { k.Events["added"] = brokenAdd{} },
		"Validate": func(k *savepoint.Kind[tally.State]) {
			k.Validate = func(*tally.State) error { return errors.New("Validate is broken") }
		},
		"panic": func(k *savepoint.Kind[tally.State]) {
			k.Validate = func(*tally.State) error { panic("Validate is broken") }
		},
	}
	for name, change := range broken {
		for _, strategy := range dbtest.Strategies {
			if name == "Apply" && strategy == savepoint.SnapshotOnly { // it replays nothing
				continue
			}
			for _, events := range []int{1, 2, 3} { // the latest event returns an error or panics
				t.Run(name+" "+strategy.String(), func(t *testing.T) {
					long.OneIn(t, 4)
					at, ctx := dbtest.Somewhere(t), t.Context()
					good := tally.Kind("tally", strategy, savepoint.SnapshotPolicy{Events: -1, Every: -1, OnClose: savepoint.Off})
					var want savepoint.State[tally.State]
					dbtest.Use(t, at, good, func(s *savepoint.Store[tally.State]) {
						tally.Add(t, s, "a", events)
						var err error
						want, err = s.Load(ctx, "a")
						require.NoError(t, err)
					})
					bad := tally.Kind("tally", strategy, good.Snapshot)
					change(&bad)
					dbtest.Use(t, at, bad, func(s *savepoint.Store[tally.State]) {
						for range 2 {
							_, err := s.Load(ctx, "a")
							dbtest.AssertError(t, err, savepoint.ErrProgram, `"a"`, "is broken", "fix the application")
							assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
							assert.NotErrorIs(t, err, savepoint.ErrShape)
							assert.NotErrorIs(t, err, savepoint.ErrQuarantined)
							var pe *savepoint.ProgramError
							require.ErrorAs(t, err, &pe)
							assert.Equal(t, "a", pe.ID)
						}
						assert.Empty(t, s.DB().Quarantined())
						_, err := s.Recover(ctx, "a", savepoint.RecoverOptions{Partial: true})
						require.ErrorIs(t, err, savepoint.ErrProgram)
						rep, err := s.DB().RecoverAll(ctx, savepoint.RecoverAllOptions{Partial: true})
						require.NoError(t, err)
						assert.Len(t, rep.Failed, 1)
					})
					dbtest.Use(t, at, good, func(s *savepoint.Store[tally.State]) {
						got, err := s.Load(ctx, "a")
						require.NoError(t, err)
						assert.Equal(t, want, got)
					})
				})
			}
		}
	}
}

// TestProgramError_Shape reads a state and an event that do not fit the application's types. The
// error must contain the path of the field.
func TestProgramError_Shape(t *testing.T) {
	type other struct {
		Gold   string
		Silver int
	}
	marshal := func(v any) []byte {
		b, err := codec.Marshal(v)
		require.NoError(t, err)
		return b
	}
	eng := memory.New()
	db := dbtest.Open(t, "other", &savepoint.Options{Engine: eng})
	s, err := savepoint.Register(db, givenKind[purse](savepoint.V(1, 0, 0)))
	require.NoError(t, err)
	good := record.Envelope{Name: "given", Payload: marshal(given[purse]{})}
	dbtest.StoreRecords(t, eng, 1, "purse", "event", marshal(purse{}), good, record.Envelope{Name: "given", Payload: marshal(given[other]{Was: other{Gold: "much"}})})
	dbtest.StoreRecords(t, eng, 1, "purse", "state", marshal(purse{}), good, record.Envelope{Name: "_replaced", Reason: "saved", Payload: marshal(other{Gold: "much"})})
	for id, path := range map[string]string{"event": "To.Gold", "state": "Gold"} {
		_, err := s.Load(t.Context(), id)
		dbtest.AssertError(t, err, savepoint.ErrShape, path, "a string is stored")
		require.ErrorIs(t, err, savepoint.ErrProgram)
		assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
		var pe *savepoint.ProgramError
		require.ErrorAs(t, err, &pe)
		assert.Equal(t, path, pe.Path)
		assert.EqualValues(t, 2, pe.Seq)
	}
	assert.Empty(t, db.Quarantined())
}

// TestMigration_ResultDoesNotFit returns documents from Up that do not fit the application's types.
// A misspelled field, a number that is too large and a wrong type are rejected with their path, in
// the dry run and before anything is stored.
func TestMigration_ResultDoesNotFit(t *testing.T) {
	type small struct {
		Gold   int8
		Silver int
	}
	v1, v2 := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
	for name, c := range map[string]struct {
		up    func(d savepoint.Doc) (savepoint.Doc, error)
		words []string
	}{
		"typo": {func(d savepoint.Doc) (savepoint.Doc, error) {
			d["Slver"] = d["Silver"]
			delete(d, "Silver")
			return d, nil
		}, []string{"Slver", "no such field"}},
		"number": {func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }, []string{"Gold", "number does not fit int8"}},
		"type":   {func(d savepoint.Doc) (savepoint.Doc, error) { d["Silver"] = "five"; return d, nil }, []string{"Silver", "a string is stored"}},
	} {
		t.Run(name, func(t *testing.T) {
			at, ctx := dbtest.Somewhere(t), t.Context()
			gold := 1000
			if name != "number" {
				gold = 7
			}
			dbtest.Use(t, at, givenKind[purse](v1), func(s *savepoint.Store[purse]) {
				_, err := s.Save(ctx, "a", purse{gold, 5})
				require.NoError(t, err)
			})
			k := givenKind[small](v2)
			k.Migrations = []savepoint.Migration{{From: v1, To: v2, Up: c.up}, {From: v1, To: v2, Event: "given", Drop: true}}
			dbtest.Use(t, at, k, func(s *savepoint.Store[small]) {
				_, err := s.Load(ctx, "a")
				dbtest.AssertError(t, err, savepoint.ErrShape, c.words...)
				var me *savepoint.MigrationError
				require.ErrorAs(t, err, &me)
				assert.Equal(t, []savepoint.Version{v1, v2}, []savepoint.Version{me.From, me.To})
				rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: true})
				require.NoError(t, err)
				require.Len(t, rep.Failed, 1)
				dbtest.AssertError(t, rep.Failed[0], savepoint.ErrShape, c.words...)
				_, err = s.Append(ctx, "a", given[small]{})
				require.ErrorIs(t, err, savepoint.ErrShape)
			})
			dbtest.Use(t, at, givenKind[purse](v1), func(s *savepoint.Store[purse]) { t.Log("the old release keeps working") })
		})
	}
}
