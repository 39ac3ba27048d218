package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/internal/test/compat"
)

// released writes an encrypted database with a backup and a key store at URLs, and closes it. That
// releases the backup's lease.
func released(ctx context.Context, dir string) error {
	err := errors.Join(os.WriteFile(filepath.Join(dir, compat.KeyFile), []byte(key(1)), 0o600), os.Mkdir(filepath.Join(dir, compat.KeyStore), 0o700))
	if err != nil {
		return err
	}
	g, err := playWithURL(ctx, dir)
	if err != nil {
		return err
	}
	return g.DB.Close()
}

// abandoned leaves the files of a process that was killed while it held the lease of a backup at a
// URL. The backup contains all of its writes.
func abandoned(ctx context.Context, dir string) error { return kill(ctx, dir, "holding", 1) }

func hold(ctx context.Context, dir string) error {
	g, err := playWithURL(ctx, dir)
	if err != nil {
		return err
	}
	if err := awaitBackup(g); err != nil {
		return err
	}
	fmt.Println("backed up")
	time.Sleep(time.Minute)
	return errors.New("the process was not killed")
}

// playWithURL is like play, but the database gets a backup URL after its first Close, so that the
// backup's full copy contains games. The other writes are in the logs of two generations, the
// second of which continues the first.
func playWithURL(ctx context.Context, dir string) (*compat.Games, error) {
	if err := errors.Join(create(ctx, dir, options(dir)), os.Mkdir(filepath.Join(dir, compat.Location), 0o700)); err != nil {
		return nil, err
	}
	o := options(dir)
	o.Retention.ArchiveAfter = time.Millisecond
	g, err := compat.Open(dir, o)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(awaitBackup(g), retain(ctx, g), g.GoOn(ctx), g.DB.Close()); err != nil {
		return nil, err
	}
	if g, err = compat.Open(dir, o); err != nil {
		return nil, err
	}
	return g, errors.Join(g.PlayMatches(ctx), awaitBackup(g), g.PlayRealms(ctx), g.PlayDuels(ctx), g.PlayBouts(ctx))
}

// awaitBackup waits until the continuous backup contains all writes.
func awaitBackup(g *compat.Games) error {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		s := g.DB.Stats().Continuous
		if !s.Incomplete && s.Waiting == 0 {
			return nil
		}
		if time.Since(began) > time.Minute {
			return fmt.Errorf("the backup is still behind: %+v", s)
		}
	}
}
