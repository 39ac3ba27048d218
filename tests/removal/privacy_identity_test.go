//go:build slow && unix

package removal_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	storednotes "github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// copyInNextContainer reports whether the file would count as a copy under another host name.
func (v *volume) copyInNextContainer() bool {
	e, err := bolt.Open(v.path, &bolt.Options{ReadOnly: true})
	require.NoError(v.t, err)
	defer e.Close()
	var o ownership.Owner
	require.NoError(v.t, o.Load(v.t.Context(), storednotes.Store{Engine: e}, ownership.Opening{ReadOnly: true}))
	next := ownership.PlaceOf(v.path)
	next.Host = "next container"
	o.MoveTo(next, ownership.Taken)
	return o.IsCopy()
}

func TestIdentity_SurvivesTheVacuumAtClose(t *testing.T) {
	for name, bare := range map[string]bool{"server": false, "command without settings": true} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t, false, false)
			if bare {
				v.opt = savepoint.Options{}
			}
			for range 2 {
				before := ownership.PlaceOf(v.path)
				v.use(func(s *savepoint.Store[ledger.State]) {
					for range 2 { // The file is replaced during play, and again by Close.
						dbtest.Must(t)(s.DB().Vacuum(t.Context()))
						ledger.Write(t, s, "b", 1, 1)
						require.NoError(t, s.Purge(t.Context(), "b"))
					}
				})
				require.NotEqual(t, before, ownership.PlaceOf(v.path))
				require.False(t, v.copyInNextContainer())
			}
		})
	}
}

func TestIdentity_AVacuumMakesNoCopyTheOriginal(t *testing.T) {
	v := newVolume(t, false, false)
	v.useBare(func(db *savepoint.DB) { dbtest.Must(t)(db.BackupFile(t.Context(), v.path+".backup")) })
	require.NoError(t, os.Rename(v.path+".backup", v.path))
	v.useBare(func(db *savepoint.DB) { dbtest.Must(t)(db.Vacuum(t.Context())) })
	require.True(t, v.copyInNextContainer())
}

func TestIdentity_ACopyInPlaceNeedsTheBackup(t *testing.T) {
	v := newVolume(t, false, true)
	require.NoError(t, os.Remove(v.path+".lease"))
	laptop := dbfile.Copied(t, v.path)
	v.swapForCopy()
	o := &savepoint.Options{Logger: slog.New(slog.DiscardHandler)}
	for range 2 {
		db, err := savepoint.Open(v.path, o)
		if err == nil {
			require.NoError(t, db.Close())
		}
		require.ErrorContains(t, err, "set BACKUP_URL")
		require.NoError(t, dbtest.Open(t, laptop, o).Close())
	}
}

// The variable is for the server's start. An import creates its file on purpose.
func TestIdentity_ImportDespiteMustExist(t *testing.T) {
	t.Setenv("DATABASE_MUST_EXIST", "true")
	from, to, kind := dbtest.NewPath(t), dbtest.NewPath(t), ledger.Kind(10)
	dbtest.WithKind(t, from, savepoint.Options{IgnoreEnv: true}, kind, func(s *savepoint.Store[ledger.State]) { ledger.Write(t, s, "a", 1, 3) })
	run := func(args ...string) []byte {
		var out, problems strings.Builder
		require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(""), &out, &problems, cli.Kind(kind)), "%s", &problems)
		return []byte(out.String())
	}
	export := filepath.Join(t.TempDir(), "games.jsonl")
	require.NoError(t, os.WriteFile(export, run("export", from), 0o600))
	run("import", to, export)
	ledger.AssertState(t, dbtest.OpenKind(t, to, savepoint.Options{IgnoreEnv: true}, kind), "a", 3)
}
