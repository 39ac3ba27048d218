package notes

import (
	"context"
	"log/slog"
	"sync"
)

// A Store is where a database keeps its notes.
type Store struct {
	Engine Engine
	Log    *slog.Logger
}

// Engine is the part of engine.Engine that stores notes.
type Engine interface {
	Note(ctx context.Context, name string) ([]byte, error)
	SetNote(ctx context.Context, name string, value []byte) error
	SwapNote(ctx context.Context, name string, old, value []byte) (bool, error)
}

// BetweenCommits is an Engine that never writes a note during a commit, as the contract of
// engine.Engine requires.
type BetweenCommits struct {
	Engine
	Commits sync.Locker  // held during each commit
	MayWait func() error // returns why the calling goroutine must not wait for a commit, or nil
	// Checkpoint returns a function that waits for the engine's running checkpoint, or nil if there
	// is none.
	Checkpoint func() (await func())
}

// SetNote implements Engine.
func (e BetweenCommits) SetNote(ctx context.Context, name string, value []byte) error {
	if err := e.lock(); err != nil {
		return err
	}
	defer e.Commits.Unlock()
	return e.Engine.SetNote(ctx, name, value)
}

// SwapNote implements Engine.
func (e BetweenCommits) SwapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	if err := e.lock(); err != nil {
		return false, err
	}
	defer e.Commits.Unlock()
	return e.Engine.SwapNote(ctx, name, old, value)
}

// lock locks e.Commits, if possible while no checkpoint is running. The file engine makes a note
// wait until a running checkpoint has ended, which can take seconds. Holding the lock during that
// wait would block all commits.
func (e BetweenCommits) lock() error {
	const maxWaits = 3 // Under full load, one checkpoint follows another.
	if err := e.MayWait(); err != nil {
		return err
	}
	e.Commits.Lock()
	for range maxWaits {
		await := e.Checkpoint()
		if await == nil {
			break
		}
		e.Commits.Unlock()
		await()
		e.Commits.Lock()
	}
	return nil
}
