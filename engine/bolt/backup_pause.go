package bolt

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// pause implements [Engine.Pause].
func pause(ctx context.Context, e *Engine, fn func() error) error {
	_, resume, err := quiesce(ctx, e)
	if err != nil {
		return err
	}
	defer resume()
	e.open.RLock()
	err = e.usable()
	e.open.RUnlock()
	if err == nil {
		err = e.checkFindable()
	}
	if err != nil {
		return err
	}
	return fn()
}

// quiesce stores everything in the buckets and blocks all writes until resume is called. since is
// the time at which writes began to be blocked.
func quiesce(ctx context.Context, e *Engine) (since time.Time, resume func(), err error) {
	if err := errInMemory(e); err != nil {
		return since, nil, err
	}
	if err := lockWithin(ctx, &e.vacuums.still); err != nil {
		return since, nil, err
	}
	if since, err = checkpointAndBlockWrites(ctx, e); err != nil {
		e.vacuums.still.Unlock()
		return since, nil, err
	}
	return since, func() {
		if e.journal != nil {
			e.journal.checkpointing.Unlock()
		}
		e.writing.Unlock()
		e.vacuums.still.Unlock()
	}, nil
}

// errInMemory returns an error if the engine is read-only and serves the journal's groups from
// memory. Operations that need all data in the buckets call it, because such an engine cannot
// checkpoint.
func errInMemory(e *Engine) error {
	if e.journal == nil && e.memtable != nil {
		return fmt.Errorf("%w: the file was not closed cleanly, so its latest writes are only in the journal: open it for writing once to recover them", engine.ErrReadOnly)
	}
	return nil
}

// checkpointAndBlockWrites checkpoints the entire journal and blocks further writes. On success it
// returns with Engine.writing held and, if there is a journal, journalWriter.checkpointing too.
// since is the time at which it acquired Engine.writing.
func checkpointAndBlockWrites(ctx context.Context, e *Engine) (since time.Time, err error) {
	for range 3 { // each round leaves less in the journal, which shortens the wait for writers
		if e.journal == nil {
			break
		}
		began := time.Now()
		if err := e.journal.checkpointInParts(); err != nil {
			return since, err
		}
		if time.Since(began) < shortRound {
			break
		}
	}
	if err := lockWithin(ctx, &e.writing); err != nil {
		return since, err
	}
	since = time.Now()
	if e.journal == nil {
		return since, nil
	}
	if err := e.journal.checkpoint(nil); err != nil {
		e.writing.Unlock()
		return since, err
	}
	e.journal.checkpointing.Lock()
	return since, nil
}

// lockWithin acquires l, unless ctx is done first.
func lockWithin(ctx context.Context, l *pace.Mutex) error {
	if l.TryLock() {
		return nil
	}
	locked := make(chan struct{})
	go func() {
		l.Lock()
		select {
		case locked <- struct{}{}:
		case <-ctx.Done():
			l.Unlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
