package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// While a full copy is in progress, no manifest lists its new chunks yet. A marker object, which
// contains the copy's start time, therefore keeps a prune from removing chunks.

// busyFor is the longest that a full copy may take. An older marker of a copy in progress is
// assumed to have been left by a process that was killed.
const busyFor = 24 * time.Hour

// lateManifest is how long a copy still counts as in progress after the upload of its manifest was
// abandoned. The target may yet store that manifest, which needs its chunks and the log after it.
const lateManifest = 10 * time.Minute

func busyName(opening uint64) string { return fmt.Sprintf("%s%016x", continuous.BusyIn, opening) }

// isBusyName reports whether name is a result of busyName.
func isBusyName(name string) bool {
	opening, err := strconv.ParseUint(strings.TrimPrefix(name, continuous.BusyIn), 16, 64)
	return err == nil && name == busyName(opening)
}

// markBusy stores the marker object that keeps a prune from removing chunks while a full copy is in
// progress.
func (c *copier) markBusy(ctx context.Context) error {
	c.busy = busyName(c.backup.writer.g.Opening)
	return putMarker(ctx, c.client, c.busy, time.Now())
}

// putMarker stores a marker that expires busyFor after since.
func putMarker(ctx context.Context, c *continuous.Client, name string, since time.Time) error {
	return c.Put(ctx, name, []byte(continuous.StoredTime(since).Format(time.RFC3339)))
}

// shortenMarker backdates a marker so that it expires lateManifest after its copy was abandoned.
func shortenMarker(ctx context.Context, c *continuous.Client, name string, abandoned time.Time) error {
	return putMarker(ctx, c, name, abandoned.Add(lateManifest-busyFor+time.Second)) // A marker stores whole seconds.
}

// markerLife returns the time until a marker expires. A marker that cannot be read counts as new.
func markerLife(ctx context.Context, c *continuous.Client, name string) time.Duration {
	b, err := c.Get(ctx, name, 100)
	since, err2 := time.Parse(time.RFC3339, string(b))
	if cmp.Or(err, err2) != nil {
		return busyFor
	}
	return busyFor - time.Since(since).Abs()
}

// unmarkBusy removes the marker object that markBusy has stored. If a manifest may still arrive,
// unmarkBusy shortens the marker instead. If the target denies the delete, unmarkBusy overwrites
// the marker with a time long past, so that the marker does not block a Prune that runs with other
// credentials.
func (c *copier) unmarkBusy(ctx context.Context) {
	if c.busy == "" {
		return
	}
	quiet := c.client.OnFailure(nil)
	var err error
	if time.Since(c.abandoned) < lateManifest {
		err = shortenMarker(ctx, quiet, c.busy, c.abandoned)
	} else {
		err = quiet.Delete(ctx, c.busy)
		refused := c.noteRefusedDelete(err)
		if refused {
			err = putMarker(ctx, quiet, c.busy, continuous.FirstTime)
		} else if err == nil {
			c.pruning.refused = time.Time{}
		}
	}
	if err == nil {
		c.busy = ""
	} else if !errors.Is(ctx.Err(), context.Canceled) { // Otherwise Close tries again.
		c.backup.log.Warn("the continuous backup could not delete the marker of a full copy; nothing is lost, but unused data stays in the backup until a retry succeeds", "error", err)
	}
}

// shortenLeftMarkers shortens the markers of full copies in progress that earlier processes of this
// database have left behind. If the target denies the write, the markers expire after busyFor.
func shortenLeftMarkers(ctx context.Context, c *continuous.Client, before uint64, eras []engine.Era) error {
	busy, err := c.List(ctx, continuous.BusyIn)
	if err != nil {
		return err
	}
	for _, name := range busy {
		leftBy := func(e engine.Era) bool { return name == busyName(e.ID) }
		own := name == busyName(before) || slices.ContainsFunc(eras, leftBy)
		if !own {
			continue
		}
		if markerLife(ctx, c, name) <= 2*lateManifest { // It was shortened already, perhaps by a different clock.
			continue
		}
		if err := shortenMarker(ctx, c, name, time.Now()); errors.Is(err, fs.ErrPermission) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// copiesInProgress returns the names of the marker objects of the full copies that may still be in
// progress. It removes the markers that are older than busyFor.
func copiesInProgress(ctx context.Context, c *continuous.Client) (busy []string, err error) {
	names, err := c.List(ctx, continuous.BusyIn)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !isBusyName(name) {
			continue
		}
		if markerLife(ctx, c, name) > 0 {
			busy = append(busy, name)
		} else if err := c.Delete(ctx, name); err != nil {
			return nil, err
		}
	}
	return busy, nil
}
