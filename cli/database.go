package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/readable"
	"github.com/liap-tui/savepoint/keystore"
)

// settings returns how the program opens its database: what it sets itself, then the file of settings, the environment and the flags.
func (c *call) settings() (*savepoint.Options, error) {
	o := &c.options
	var err error
	if c.config != "" {
		if o, err = savepoint.FromFile(c.config, o); err != nil {
			return nil, err
		}
	}
	if o, err = savepoint.FromEnv(o); err != nil {
		return nil, err
	}
	if c.keys != "" {
		o.Encryption = encryption.File(c.keys)
	}
	if c.keyStore != "" {
		o.KeyStore = keystore.Dir(c.keyStore)
	}
	o.Logger = slog.New(&warnings{c: c})
	return o, nil
}

// warnings is a slog.Handler that prints what the library warns of like other messages of the command.
type warnings struct {
	c     *call
	muted atomic.Bool
}

// Enabled implements slog.Handler.
func (w *warnings) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn && !w.muted.Load()
}

// Handle implements slog.Handler.
func (w *warnings) Handle(_ context.Context, r slog.Record) error {
	var more []string
	r.Attrs(func(a slog.Attr) bool {
		more = append(more, a.Key+" "+a.Value.String())
		return true
	})
	text := r.Message
	if more != nil {
		text += " (" + strings.Join(more, ", ") + ")"
	}
	w.c.warn(text)
	return nil
}

// warn prints a warning, once: a verb may open the file again and again.
func (c *call) warn(text string) {
	if _, said := c.warned.LoadOrStore(text, true); !said {
		fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.folded(printable(text)))
	}
}

// WithAttrs implements slog.Handler.
func (w *warnings) WithAttrs([]slog.Attr) slog.Handler { return w }

// WithGroup implements slog.Handler.
func (w *warnings) WithGroup(string) slog.Handler { return w }

// database is a database that is open for reading. Nothing in its file is changed.
type database struct {
	*savepoint.DB
	live    *admin.Client // the server that has the file open; nil if nobody has
	program *program
	store   engine.Engine // what DB reads
	texts   *readable.Reader
}

// read opens the file that the first argument names, calls fn and closes it.
func (c *call) read(ctx context.Context, fn func(*database) error) error {
	d, err := c.open(ctx, c.args[0])
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = d.Close() })() // ends what does not look at ctx; the error is that of fn
	err = fn(d)
	return errors.Join(err, d.Close())
}

// open opens a file for reading.
func (c *call) open(ctx context.Context, path string) (*database, error) {
	o, err := c.settings()
	if err != nil {
		return nil, err
	}
	d := &database{program: c.program}
	store, err := d.dial(ctx, path)
	if err == nil && store == nil {
		store, err = openStore(path, o)
	}
	if errors.Is(err, savepoint.ErrLocked) { // a server that has just started may have its socket by now
		if again, dialed := d.dial(ctx, path); dialed == nil && again != nil {
			store, err = again, nil
		} else if hasSocket(path) {
			err = fmt.Errorf("%w, which does not answer", err)
		}
	}
	if err != nil {
		return nil, err
	}
	if d.live != nil {
		o.KeyStore = nil // the server has decrypted everything
	}
	d.store = store
	// What follows belongs to the file, which is open, or writes. What reading finds is returned: it need not be logged too.
	o.Logger = slog.New(slog.DiscardHandler)
	o.Engine, o.ReadOnly, o.Encryption, o.HideIDs, o.Backup, o.Mirrors, o.VacuumAtOpen = store, true, nil, false, backup.Options{}, nil, 0
	c.quiet(o, path)
	if d.DB, err = savepoint.Open(path, o); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	d.texts = c.program.reader(d.DB)
	return d, nil
}

// hasSocket reports whether a server has made an admin socket for a file. It may be left of a crash.
func hasSocket(path string) bool {
	_, err := os.Lstat(admin.SocketOf(path))
	return err == nil
}

// dial connects to the server that has the file open. The store is nil if there is none.
func (d *database) dial(ctx context.Context, path string) (engine.Engine, error) {
	if !hasSocket(path) {
		return nil, nil
	}
	live, err := admin.Dial(ctx, path)
	if errors.Is(err, engine.ErrUnavailable) { // the socket is left of a crash
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	d.live = live
	return live, nil
}

// quiet switches off what a server does in the background: a verb does what it says, and nothing else.
func (c *call) quiet(o *savepoint.Options, path string) {
	o.ScrubEvery, o.RetainEvery, o.NoVerify, o.NoRecoverAll, o.Hooks = -1, -1, true, true, c.hooks
	if o.Archive == nil {
		o.Archive = archive.Dir(path + ".archive")
	}
}

// openStore opens the store of a file for reading.
func openStore(path string, o *savepoint.Options) (engine.Engine, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", path, fs.ErrNotExist)
	}
	e, err := bolt.Open(path, &bolt.Options{ReadOnly: true, LockTimeout: o.LockTimeout, Keys: o.Encryption, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	hidden, err := bolt.HideIDs(e, false)
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return hidden, nil
}

// write opens the file that the first argument names for writing, calls fn and closes it.
func (c *call) write(fn func(*savepoint.DB) error) error {
	o, err := c.settings()
	if err != nil {
		return err
	}
	o.MustExist = true
	return c.writeWith(o, fn)
}

func (c *call) writeWith(o *savepoint.Options, fn func(*savepoint.DB) error) error {
	path := c.args[0]
	c.quiet(o, path)
	target := o.Backup.WithDefaults(path).Target
	o.VacuumAtOpen, o.Backup = 0, backup.Options{} // the file may be a copy for a trial, which must not begin a history in the backup
	if _, err := os.Stat(path); o.MustExist && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", path, fs.ErrNotExist)
	}
	db, err := savepoint.Open(path, o)
	if err != nil {
		return err
	}
	if db.OpenReport().Created {
		atomicfile.Belong(path, filepath.Dir(path))
	}
	if target != nil && hasBackup(target) {
		defer c.warn("the continuous backup does not get what this command changes: " + backupCatchesUp)
	}
	err = fn(db)
	return errors.Join(err, db.Close())
}

// hasBackup reports whether there is a continuous backup in a target, or may be because it does not respond.
func hasBackup(target backup.Target) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	generations, err := backup.List(ctx, target)
	return err != nil || len(generations) > 0
}

// writable returns an error if a file cannot be written to, before the user is asked whether it may be.
func (c *call) writable(ctx context.Context) error {
	return c.read(ctx, func(d *database) error {
		if d.live != nil {
			return errLive
		}
		return nil
	})
}

// errLive refuses what would write to the file of a running server.
var errLive = fmt.Errorf("%w: a running server has the file open: over its socket it can be read and backed up", savepoint.ErrLocked)

// change changes a machine in two steps, so that nobody waits for the file while the user is asked. In the first one the file is open for reading: look
// returns what will be done, "" if nothing has to be. In the second one do does it, after a yes.
func (c *call) change(ctx context.Context, look func(*database, savepoint.Head, machines) (string, error), do func(savepoint.Head, machines) error) error {
	var head savepoint.Head
	var what string
	if err := c.read(ctx, func(d *database) (err error) {
		if d.live != nil {
			return errLive
		}
		if head, err = d.find(ctx, c.args[1]); err != nil {
			return err
		}
		m, err := d.program.machines(ctx, d.DB, head.Kind)
		if err == nil {
			what, err = look(d, head, m)
		}
		return err
	}); err != nil || what == "" {
		return err
	}
	if err := c.confirm(ctx, what); err != nil {
		return err
	}
	return c.write(func(db *savepoint.DB) error {
		m, err := c.machines(ctx, db, head.Kind)
		if err != nil {
			return err
		}
		return do(head, m)
	})
}
