package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// While a full copy is in progress, a marker with its start time keeps a prune from removing
// chunks.

// busyFor is how long a full copy may take. An older marker was left by a process that was killed.
const busyFor = 24 * time.Hour

func busyName(opening uint64) string { return fmt.Sprintf("%s%016x", busyIn, opening) }

// begin stores the marker of a full copy.
func (m *copier) begin(ctx context.Context) error {
	m.busy = busyName(m.k.writer.g.opening)
	return m.c.put(ctx, m.busy, []byte(storedTime(time.Now()).Format(time.RFC3339)))
}

// release removes the marker of a full copy. If the target denies the delete, it backdates the
// marker instead, so that a Prune with other credentials is not held up.
func (m *copier) release(ctx context.Context) {
	if m.busy == "" {
		return
	}
	c := m.c.onFailure(nil)
	err := c.delete(ctx, m.busy)
	if m.deleteRefused(err) {
		err = c.put(ctx, m.busy, []byte(firstTime.Format(time.RFC3339)))
	} else if err == nil {
		m.pruning.refused = time.Time{}
	}
	if err == nil {
		m.busy = ""
	} else if !errors.Is(ctx.Err(), context.Canceled) { // Otherwise Close tries again.
		m.k.log.Warn("the continuous backup could not delete the marker object that blocks cleanup while a full copy of the database is uploaded; nothing is lost, but unused data stays in the backup until a retry succeeds", "error", err)
	}
}

// endCopies removes the markers left by earlier processes of this database. If the target denies
// the delete, they expire after busyFor.
func endCopies(ctx context.Context, c *client, before uint64, eras []engine.Era) error {
	busy, err := c.list(ctx, busyIn)
	if err != nil {
		return err
	}
	for _, name := range busy {
		if name != busyName(before) && !slices.ContainsFunc(eras, func(e engine.Era) bool { return name == busyName(e.ID) }) {
			continue
		}
		if err := c.delete(ctx, name); errors.Is(err, fs.ErrPermission) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// copiesInProgress removes the markers that have expired, and returns the names of the others.
func copiesInProgress(ctx context.Context, c *client) (busy []string, err error) {
	names, err := c.list(ctx, busyIn)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, busyIn) {
			continue
		}
		b, err := c.get(ctx, name, 100)
		since, err2 := time.Parse(time.RFC3339, string(b))
		if cmp.Or(err, err2) != nil || time.Since(since).Abs() < busyFor {
			busy = append(busy, name)
		} else if err := c.delete(ctx, name); err != nil {
			return nil, err
		}
	}
	return busy, nil
}
