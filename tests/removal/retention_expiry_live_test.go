//go:build unix

package removal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

func TestPurgeAfter_LiveDryRun(t *testing.T) {
	path, o, k := dbtest.NewPath(t), onRequest, expiring(savepoint.RetentionPolicy{})
	o.Archive, o.KeyStore, k.Erasable = archive.Dir(t.TempDir()), keystore.Dir(t.TempDir()), true
	o.Encryption = encryption.File(dbtest.KeyFile(t, 1))
	server, ago := o, dbtest.NewClock()
	ago.Turn(time.Since(ago.Now()) - 3*day)
	server.Admin, server.Now = true, ago.Now
	dbtest.WithKind(t, path, server, k, func(s *tallies) {
		finishGames(t, s, "finished")
		tally.Add(t, s, "busy", 2)
		archiveLog(t, s, "finished")
		archiveLog(t, s, "busy")
		ago.Turn(3 * day)
		tally.Add(t, s, "busy", 1)
		args := []string{"expiry", path, "-days", "1"}
		assert.Contains(t, command(t, 0, args, cli.Kind(k), cli.Options(&o)), "1 machine, 2 archived segments")
		// The server decrypts, so a command that reads no archive needs no keys.
		command(t, 0, []string{"migrate", path, "-dry-run"}, cli.Kind(k))
		command(t, 0, []string{"verify", path}, cli.Kind(k))
	})
}
