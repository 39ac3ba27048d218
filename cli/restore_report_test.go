//go:build slow

package cli_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// exactTime keeps trailing zeros, because -to extends a time to the end of its last digit.
const exactTime = "2006-01-02T15:04:05.000000Z07:00"

// dealBackedUp appends n records to rooms.db in one transaction, with a continuous backup in the
// directory backups. It returns a time just before that transaction.
func dealBackedUp(t *testing.T, n int) time.Time {
	t.Helper()
	require.NoError(t, os.MkdirAll("backups", 0o700))
	o := savepoint.Options{}
	o.Backup.Directory = "backups"
	db, err := savepoint.Open("rooms.db", &o)
	require.NoError(t, err)
	complete := func() bool { return !db.Stats().Continuous.Incomplete }
	require.Eventually(t, complete, time.Minute, time.Millisecond)
	rooms, err := savepoint.Register(db, document.Kind("room"))
	require.NoError(t, err)
	before := time.Now()
	time.Sleep(time.Millisecond)
	_, err = rooms.Update(t.Context(), "a", func(m *savepoint.Machine[savepoint.Doc]) error {
		for range n {
			require.NoError(t, m.Append(document.Transition{Action: "deal"}))
		}
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	time.Sleep(time.Millisecond) // The fake clock does not move by itself.
	return before
}

func TestRestore_AfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		inside := dealBackedUp(t, 1).Format(exactTime)
		after := time.Now().Format(exactTime)
		for to, warns := range map[string]bool{after: true, inside: false, "1": false, "latest": false} {
			for _, json := range []string{"-json=false", "-json"} {
				code, _, errs := run(t, "restore", "new.db", "-from", "backups", "-to", to, json)
				require.Zero(t, code, errs)
				assert.Equal(t, warns, strings.Contains(errs, "after the end of the backup"), errs)
				require.NoError(t, os.Remove("new.db"))
			}
		}
	})
}

func TestRestore_PositionWithCommas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		dealBackedUp(t, 1206)
		dealBackedUp(t, 1)
		for _, to := range []string{"12,06", ",206", "1,206,", "1206,000"} {
			code, _, errs := run(t, "restore", "new.db", "-from", "backups", "-to", to)
			assert.Equal(t, 2, code, errs)
		}
		code, out, errs := run(t, "restore", "new.db", "-from", "backups", "-to", "1,206")
		require.Zero(t, code, errs)
		assert.Contains(t, out, "as of position 1,206,")
	})
}

func TestRestore_ExistingFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		dealBackedUp(t, 1)
		code, _, errs := run(t, "restore", "rooms.db", "-from", "backups")
		assert.Equal(t, 3, code)
		assert.Contains(t, errs, "move it aside")
	})
}

func TestSalvage_UnknownLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		dealBackedUp(t, 3)
		code, out, errs := run(t, "salvage", "rooms.db", "whole.db")
		require.Zero(t, code, errs)
		assert.NotContains(t, out, "unknown")

		b, err := os.ReadFile("rooms.db")
		require.NoError(t, err)
		clear(b[:2*os.Getpagesize()])
		require.NoError(t, os.WriteFile("rooms.db", b, 0o600))
		_, out, _ = run(t, "salvage", "rooms.db", "new.db")
		assert.Contains(t, out, "0 records known to be lost")
		assert.Contains(t, out, "the full loss is unknown")
	})
}

func TestBackup_KeptAfterSalvage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		dealBackedUp(t, 1)
		for _, line := range []string{"backup rooms.db copy.db", "salvage rooms.db new.db"} {
			code, _, errs := run(t, strings.Fields(line)...)
			require.Zero(t, code, errs)
		}
		require.NoError(t, os.Rename("new.db", "rooms.db"))
		code, _, errs := run(t, "backup", "rooms.db", "copy.db")
		require.Zero(t, code, errs)
		assert.Equal(t, 1, strings.Count(errs, "copy.db.kept"), errs)
	})
}
