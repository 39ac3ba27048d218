package swarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// opUnreachable restarts the application while the location of its backup is away.
func (w *world) opUnreachable(name) {
	w.close()
	w.startWithoutBackup()
	w.log("start during an outage")
	here, away := w.file("backup"), w.file("backup.away")
	w.must("begin the outage", os.Rename(here, away))
	o := w.options() // What it logs depends on how many attempts to reach the backup fall into the outage.
	o.Logger, o.RetainEvery = slog.New(slog.DiscardHandler), -1
	db, err := sp.Open(w.path(), o)
	w.must("end the outage", os.Rename(away, here))
	w.must("Open during an outage", err)
	w.eventually("the server does not reach its backup", func() error {
		if s := db.Stats().Continuous; s.Lease != "held" {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
	w.must("Close", db.Close())
	w.open()
	w.use("unreachable")
	w.checkAll()
}

// startWithoutBackup checks that the closed file does not open if its backup's URL is missing.
func (w *world) startWithoutBackup() {
	w.log("start without the backup")
	o := w.options()
	o.Backup = backup.Options{}
	db, err := sp.Open(w.path(), o)
	if err == nil {
		err = errors.Join(errors.New("it has started"), db.Close())
	}
	w.same("the refusal of a start without the backup", err, true, strings.Contains(err.Error(), "set BACKUP_URL"))
}

// opRival starts other servers with the same backup: one with an empty disk while the application
// runs, and one with another database while it is stopped. Neither may affect it.
func (w *world) opRival(name) {
	w.log("a second server starts")
	dir := w.file("rival")
	w.must("prepare", errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	rejected := func(ctx context.Context, want ...error) {
		db, err := sp.OpenContext(ctx, filepath.Join(dir, "games.db"), &sp.Options{Backup: backup.Options{URL: w.url("backup")}, Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			w.must("the second server", errors.Join(errors.New("it has started"), db.Close()))
		}
		for _, e := range want {
			if errors.Is(err, e) {
				return
			}
		}
		w.must("the second server", err)
	}
	brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	rejected(brief, context.DeadlineExceeded, sp.ErrLocked) // The deadline may come before it has read the lease.

	w.awaitBackup()
	w.close()
	w.startWithoutBackup()
	other, err := sp.Open(filepath.Join(dir, "games.db"), &sp.Options{Logger: slog.New(slog.DiscardHandler)})
	w.must("create another database", err)
	w.must("create another database", other.Close())
	rejected(ctx, backup.ErrOther)
	w.open()
	w.use("rival")
	w.checkAll()
}

// rollBackTo puts an old copy in place in the way that lets it replace the history in the backup.
func (w *world) rollBackTo(file string) {
	db, err := sp.Open(file, &sp.Options{ReadOnly: true, Encryption: w.setup.options().Encryption, Logger: slog.New(slog.DiscardHandler)})
	w.must("open the copy", err)
	_, err = db.BackupFile(ctx, w.path())
	w.must("copy the copy", errors.Join(err, db.Close()))
}
