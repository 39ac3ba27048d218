// Command write creates the files in testdata/compat, using the release that it is compiled
// against. It writes databases in several conditions, each with a description of its contents.
//
//	make compat RELEASE=v1.2.0
//
// runs it in a copy of that commit, and puts the files in testdata/compat/v1.2.0. For a release
// without a tag, add COMMIT=hash. The files of a release are never rewritten.
package main

import (
	"archive/zip"
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/compat"
)

// conditions lists the conditions in which a database can be left. Each function writes such a
// database to dir.
var conditions = map[string]func(ctx context.Context, dir string) error{
	"closed":    closed,
	"killed":    killed,
	"copied":    copied,
	"vacuumed":  vacuumed,
	"saved":     saved,
	"encrypted": encrypted,

	"url/released":  released,
	"url/abandoned": abandoned,
}

// A scenario creates a database in dir that has kinds and tests of its own.
type scenario func(ctx context.Context, dir string, o *savepoint.Options) error

var scenarios = map[string]scenario{
	"rollback/open": compat.PlayRollback,
	"types/own":     compat.PlayOwnTypes,
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: write DIRECTORY")
	}
	ctx := context.Background()
	if name := os.Getenv(victim); name != "" {
		log.Fatal(victims[name](ctx, os.Args[1]))
	}
	for name, condition := range conditions {
		if err := write(ctx, filepath.Join(os.Args[1], name+".zip"), condition); err != nil {
			log.Fatalf("%s: %v", name, err)
		}
	}
	for name, play := range scenarios {
		if err := writeScenario(ctx, filepath.Join(os.Args[1], name+".zip"), play); err != nil {
			log.Fatalf("%s: %v", name, err)
		}
	}
}

// write creates a zip file with the database that condition leaves, and with the contents that this
// release reads from a copy of it.
func write(ctx context.Context, path string, condition func(context.Context, string) error) error {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	left, found := filepath.Join(dir, "left"), filepath.Join(dir, "found")
	if err := os.Mkdir(left, 0o700); err != nil {
		return err
	}
	if err := condition(ctx, left); err != nil {
		return err
	}
	if err := compat.Copy(found, os.DirFS(left)); err != nil {
		return err
	}
	if err := writeResults(ctx, found, left); err != nil {
		return err
	}
	return pack(path, left)
}

// writeScenario creates a zip file with the database of play. It has no description, because the
// tests know what it contains.
func writeScenario(ctx context.Context, path string, play scenario) error {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	o := options(dir)
	o.NoCompression = true // The tests search the file for a redacted text.
	if err := play(ctx, dir, o); err != nil {
		return err
	}
	return pack(path, dir)
}

// pack creates a zip file with the contents of dir.
func pack(path, dir string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	z := zip.NewWriter(f)
	return errors.Join(z.AddFS(os.DirFS(dir)), z.Close(), f.Close())
}

// writeResults reads the database in dir, and writes the results that later releases must reproduce
// to the directory to.
func writeResults(ctx context.Context, dir, to string) error {
	o := compat.Options(dir)
	if o.Backup.URL != "" {
		o.Backup.Lease, o.RetainEvery = -1, -1 // A killed process may have left its lease.
	}
	g, err := compat.Open(dir, o)
	if err != nil {
		return err
	}
	defer g.DB.Close()
	holds, err := g.Holds(ctx)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(to, compat.Now), []byte(holds), 0o600); err != nil {
		return err
	}
	reader, err := g.DB.FeedPos(ctx, compat.Reader)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(to, compat.Position), []byte(g.DB.PositionText(reader)), 0o600); err != nil {
		return err
	}
	if n, err := g.Unarchive(ctx); n == 0 || err != nil {
		return err
	}
	if holds, err = g.Holds(ctx); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(to, compat.Unarchived), []byte(holds), 0o600)
}

// options returns the options for writing the database in dir.
func options(dir string) *savepoint.Options {
	o := compat.Options(dir)
	o.MustExist, o.Now, o.RetainEvery = false, compat.Clock, -1
	o.NoVerify = true // PlayBouts runs the verification.
	return o
}

// create writes the games of compat.Play to a new database in dir, and closes it.
func create(ctx context.Context, dir string, o *savepoint.Options) error {
	db, err := savepoint.Open(filepath.Join(dir, compat.File), o)
	if err != nil {
		return err
	}
	return errors.Join(compat.Play(ctx, db, o.KeyStore != nil), db.Close())
}

// play writes the games to a new database in dir, after creating the named directories next to it.
// It then reopens the database, makes further writes, and returns it open.
func play(ctx context.Context, dir string, hidden bool, beside ...string) (*compat.Games, error) {
	for _, name := range beside {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			return nil, err
		}
	}
	o := options(dir)
	o.HideIDs = hidden
	if err := create(ctx, dir, o); err != nil {
		return nil, err
	}
	if o.Archive != nil {
		o.Retention.ArchiveAfter = time.Millisecond
	}
	g, err := compat.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return g, errors.Join(retain(ctx, g), g.GoOn(ctx), g.PlayMatches(ctx), g.PlayRealms(ctx), g.PlayDuels(ctx), g.PlayBouts(ctx))
}

func retain(ctx context.Context, g *compat.Games) (err error) {
	for range 2 { // the age of a record counts from the first pass
		_, err2 := g.DB.Retain(ctx)
		err = errors.Join(err, err2)
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

func closed(ctx context.Context, dir string) error {
	g, err := play(ctx, dir, false, compat.Archive, compat.Mirror, compat.Backup)
	if err != nil {
		return err
	}
	return g.DB.Close()
}

// key returns a line of a key file.
func key(id int) string { return fmt.Sprintf("%d %064x\n", id, id) }

// encrypted writes a database with hidden IDs, per-machine keys, and two encryption keys, the
// second of which has replaced the first. Its backup starts after the second key was added.
func encrypted(ctx context.Context, dir string) error {
	path := filepath.Join(dir, compat.KeyFile)
	if err := os.WriteFile(path, []byte(key(1)), 0o600); err != nil {
		return err
	}
	g, err := play(ctx, dir, true, compat.Archive, compat.Mirror, compat.KeyStore)
	if err != nil {
		return err
	}
	if err := errors.Join(g.DB.Close(), os.WriteFile(path, []byte(key(1)+key(2)), 0o600), os.Mkdir(filepath.Join(dir, compat.Backup), 0o700)); err != nil {
		return err
	}
	g, err = compat.Open(dir, nil)
	if err != nil {
		return err
	}
	_, err = g.DB.Rekey(ctx)
	_, err2 := g.DB.Vacuum(ctx)
	for g.DB.Stats().Continuous.Copies == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	return errors.Join(err, err2, g.DB.Close())
}

// vacuumed writes a file that was vacuumed and then written to again.
func vacuumed(ctx context.Context, dir string) error {
	g, err := play(ctx, dir, false)
	if err != nil {
		return err
	}
	_, err = g.DB.Vacuum(ctx)
	return errors.Join(err, g.GoOn(ctx), g.DB.Close())
}

// saved writes a backup with BackupFile.
func saved(ctx context.Context, dir string) error {
	return elsewhere(ctx, dir, func(g *compat.Games) error {
		_, err := g.DB.BackupFile(ctx, filepath.Join(dir, compat.File))
		return err
	})
}

// copied writes a plain copy of a file that is in use.
func copied(ctx context.Context, dir string) error {
	return elsewhere(ctx, dir, func(g *compat.Games) error {
		b, err := os.ReadFile(g.DB.Path())
		return errors.Join(err, os.WriteFile(filepath.Join(dir, compat.File), b, 0o600))
	})
}

// elsewhere plays the games in a temporary directory next to dir, and calls fn with them.
func elsewhere(ctx context.Context, dir string, fn func(*compat.Games) error) error {
	other := dir + "-elsewhere"
	defer os.RemoveAll(other)
	if err := os.Mkdir(other, 0o700); err != nil {
		return err
	}
	g, err := play(ctx, other, false)
	if err != nil {
		return err
	}
	return errors.Join(fn(g), g.DB.Close())
}

// victim is the environment variable that makes this command run one of victims until it is killed.
const victim = "COMPAT_VICTIM"

var victims = map[string]func(ctx context.Context, dir string) error{"writing": die, "holding": hold}

// killed leaves the files of a process that was killed while writing. The latest records are only
// in the journal.
func killed(ctx context.Context, dir string) error { return kill(ctx, dir, "writing", 40) }

// kill runs the named victim in a new process, and kills it when it has printed n lines.
func kill(ctx context.Context, dir, name string, n int) error {
	cmd := exec.CommandContext(ctx, os.Args[0], dir)
	cmd.Env, cmd.Stderr = append(os.Environ(), victim+"="+name), os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	for range n {
		if !lines.Scan() {
			return errors.Join(errors.New("the process ended by itself"), lines.Err(), cmd.Wait())
		}
	}
	err = cmd.Process.Kill()
	cmd.Wait()
	return err
}

func die(ctx context.Context, dir string) error {
	g, err := play(ctx, dir, false)
	if err != nil {
		return err
	}
	return g.Endless(ctx, func() { fmt.Println("written") })
}
