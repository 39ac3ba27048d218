package kinds_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The short names are what stringer makes of OreCount and the like with -trimprefix.
func TestConstants_Counters(t *testing.T) {
	appendBefore := func(last string) error {
		path := dbtest.NewPath(t)
		declareOres("tin " + last)
		require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{0}))
		declareOres("tin iron " + last)
		return deploy(t, path, crates[ore]())
	}
	for _, counter := range []string{"Count", "Max", "Num", "oreNum", "nOres"} {
		assert.NoError(t, appendBefore(counter), counter)
	}
	for _, constant := range []string{"End", "Discount", "Platinum", "nickel"} {
		assert.ErrorContains(t, appendBefore(constant), "declare it as an int", constant)
	}
}

func TestNewField_InRenamedField(t *testing.T) {
	type crewCamp struct {
		Crew []scout `msgpack:"Crew,alias:Scouts"`
	}
	path := dbtest.NewPath(t)
	require.NoError(t, deploy(t, path, camps(oldCamp{}), rested[oldCamp]{}))
	assert.ErrorContains(t, deploy(t, path, camps(crewCamp{[]scout{{Lives: 3}}})), "New sets Scouts.Lives")
	assert.NoError(t, deploy(t, path, camps(crewCamp{[]scout{{Name: "ann"}}})))
}

// A rehearsal gives the same verdict as the start that follows it.
func TestRenamedKind_RehearsalOfOrder(t *testing.T) {
	path, extract, k := dbtest.NewPath(t), filepath.Join(t.TempDir(), "extract.db"), crates[int]()
	require.NoError(t, deploy(t, path, called(k, "jar")))
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[crate[int]]) {
		dbtest.AppendAll(t, s, "g", filled[int]{7})
		require.NoError(t, bridge.Of(s.DB()).Extract(t.Context(), extract))
	})
	start := func(path string, readOnly bool, names []string) error {
		db := dbtest.Open(t, path, &savepoint.Options{ReadOnly: readOnly})
		defer db.Close()
		for _, name := range names {
			if _, err := savepoint.Register(db, called(k, name)); err != nil {
				return err
			}
		}
		return db.Rehearse(t.Context())
	}
	for i, names := range [][]string{{"box", "crate"}, {"crate", "box"}, {"jar", "crate"}} {
		for _, err := range []error{start(extract, true, names), start(path, false, names)} {
			if i == 0 {
				assert.ErrorContains(t, err, "register it after")
			} else {
				assert.NoError(t, err, names)
			}
		}
	}
}
