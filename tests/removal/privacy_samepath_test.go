//go:build slow

package removal_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// swapForCopy moves the volume's file aside, and puts a copy at its path. It returns the function
// that brings the original back.
func (v *volume) swapForCopy() (back func()) {
	aside := v.path + ".aside"
	require.NoError(v.t, os.Rename(v.path, aside))
	b, err := os.ReadFile(aside)
	require.NoError(v.t, err)
	require.NoError(v.t, os.WriteFile(v.path, b, 0o600))
	return func() { require.NoError(v.t, os.Rename(aside, v.path)) }
}

// useBare opens the database without its key store, archive and mirror, as a command may.
func (v *volume) useBare(fn func(*savepoint.DB)) {
	db, err := savepoint.Open(v.path, nil)
	require.NoError(v.t, err)
	fn(db)
	require.NoError(v.t, db.Close())
}

func TestSamePath_ACopyLeavesTheOriginalsData(t *testing.T) {
	for name, first := range map[string]func(*volume){
		"at once":           func(*volume) {},
		"after a bare Open": func(v *volume) { v.useBare(func(*savepoint.DB) {}) },
		"after AdoptCopy": func(v *volume) {
			_, err := savepoint.AdoptCopy(v.path)
			require.NoError(v.t, err)
		},
	} {
		for _, erasable := range []bool{true, false} {
			t.Run(name, func(t *testing.T) {
				v := newVolume(t, erasable, false)
				shared, back := v.shared(), v.swapForCopy()
				first(v)
				for range 2 {
					_, err := v.purge()
					require.ErrorContains(t, err, "this database is a copy")
					require.Subset(t, v.shared(), shared)
				}
				back()
				v.use(func(s *savepoint.Store[ledger.State]) { ledger.AssertState(t, s, "a", 12) })
				_, err := v.purge()
				require.NoError(t, err)
				require.NotSubset(t, v.shared(), shared)
			})
		}
	}
}

func TestSamePath_TheOriginalStaysTheOriginal(t *testing.T) {
	for name, test := range map[string]struct {
		leased  bool
		replace func(*volume)
	}{
		"a vacuum that does not note the new file": {false, func(v *volume) {
			if runtime.GOOS == "windows" {
				v.t.Skip("the file cannot be replaced")
			}
			v.useBare(func(db *savepoint.DB) {
				_, err := db.Vacuum(v.t.Context())
				require.NoError(v.t, err)
			})
		}},
		"a backup file": {false, func(v *volume) {
			v.useBare(func(db *savepoint.DB) {
				_, err := db.BackupFile(v.t.Context(), v.path+".backup")
				require.NoError(v.t, err)
			})
			require.NoError(v.t, os.Rename(v.path+".backup", v.path))
			v.swapForCopy()
		}},
		"a restore":             {true, func(v *volume) { require.NoError(v.t, os.Remove(v.path)) }},
		"a copy with the lease": {true, func(v *volume) { v.swapForCopy() }},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t, true, test.leased)
			test.replace(v)
			log, err := v.purge()
			require.NoError(t, err)
			require.Empty(t, v.shared())
			require.NotContains(t, log, copyWarning)
		})
	}
}
