package offsite

import (
	"context"
	"fmt"
	"sync"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// Some object stores list a new object only after a while. So a server that releases the lease
// records in it where the log ends, and the next one waits until its listing reaches that far.

// A furthest is the furthest point of the log among some objects.
type furthest struct {
	mu sync.Mutex
	at continuous.Point
}

func (f *furthest) add(names ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		f.at = f.at.Max(continuous.PointOf(name))
	}
}

func (f *furthest) point() continuous.Point {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.at
}

// A listing is a target that notes how far its listings have reached.
type listing struct {
	backup.Target
	end    continuous.Point // from the lease
	listed furthest
}

func (l *listing) ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error) {
	names, next, err = l.Target.ListPage(ctx, prefix, token)
	l.listed.add(names...)
	return names, next, err
}

var errUnlisted = fmt.Errorf("%w: the object store does not list the latest changes that the previous server stored", engine.ErrUnavailable)

// checkComplete returns an error that matches errUnlisted if the listings end before the log does.
func (l *listing) checkComplete() error {
	if at := l.listed.point(); at.Max(l.end) != at {
		return fmt.Errorf("%w (up to change %d of generation %d): try again later; if they have been deleted, remove the lease from the backup's location to start without them",
			errUnlisted, l.end.Change, l.end.Generation)
	}
	return nil
}
