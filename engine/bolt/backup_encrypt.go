package bolt

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// runEncrypted is like run, but if the engine has keys, the backup holds no plaintext. A backup
// consists of the file's pages, so the file has to be encrypted first.
func (b *backup) runEncrypted(ctx context.Context) error {
	e := b.e
	if e.writableErr() == nil {
		if err := encryptRest(ctx, e); err != nil {
			return fmt.Errorf("encrypt the data from before the file had a key: %w", err)
		}
	} else if e.mayHavePlaintext() {
		use, err := keyUse(ctx, e)
		if err != nil {
			return err
		}
		if errInMemory(e) != nil || (len(use) > 0 && use[0].Key == 0) {
			return b.runOnCopy(ctx)
		}
	}
	return b.run(ctx)
}

// runOnCopy backs up a file that has plaintext and cannot be written. It encrypts a temporary copy,
// and backs that up. The copy is next to the file if possible, and never in the place for backups.
func (b *backup) runOnCopy(ctx context.Context) error {
	e := b.e
	if err := b.destination().Check(); err != nil {
		return err
	}
	hidden, err := atomicfile.NewTempDir(filepath.Dir(e.path))
	if err != nil {
		hidden, err = atomicfile.NewTempDir(os.TempDir())
	}
	if err != nil {
		return err
	}
	defer hidden.Remove()
	plain := backup{e: e, path: filepath.Join(hidden.Path, "plain.db"), opt: engine.BackupOptions{Rate: b.opt.Rate, Temporary: true}}
	if err := plain.run(ctx); err != nil {
		return err
	}
	c, err := openWith(plain.path, config{
		mustExist: true, copied: true, fullCheckBytes: math.MaxInt64, acceptLostPages: e.opt.acceptLostPages,
		keys: e.opt.keys, noCompression: e.opt.noCompression, version: e.opt.version, mode: e.opt.mode,
	})
	if err != nil {
		return err
	}
	encrypted := backup{e: c, path: b.path, opt: b.opt}
	if err = encryptRest(ctx, c); err == nil {
		err = encrypted.run(ctx)
	}
	b.report = encrypted.report
	b.report.Paused = plain.report.Paused
	return errors.Join(err, c.Close())
}
