package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// archiveIn is the prefix of the archive's objects, which share the target with a backup that is
// configured by Options.URL.
const archiveIn = "archive/"

// requireBackup returns nil if some generation in the target may contain something to restore.
// Otherwise it returns a *MomentError, which matches ErrEmpty only if the target contains no trace
// of an earlier backup.
func (f *finder) requireBackup(ctx context.Context, when Moment) error {
	known := map[string]bool{}
	for _, g := range f.All {
		if !f.Unused(g) {
			if f.Starts[g] != nil || g.Last() > 0 || !g.Started {
				return nil
			}
			// A kill can leave an incomplete start, but not a corrupt one.
			if _, err := g.ReadStart(ctx, f.Client); !errors.Is(err, continuous.ErrIncomplete) {
				return nil
			}
		}
		known[g.Object(continuous.StartName)] = true
		for i := range g.Log {
			known[g.Object(g.Log[i].Name())] = true
		}
	}
	names := map[string][]string{}
	for _, prefix := range []string{continuous.GenerationsIn, continuous.ChunksIn, archiveIn, continuous.BusyIn} {
		listed, err := f.Client.List(ctx, prefix)
		if err != nil {
			return err
		}
		names[prefix] = slices.DeleteFunc(listed, func(name string) bool { return known[name] || !strings.HasPrefix(name, prefix) })
	}
	remains := slices.Concat(names[continuous.GenerationsIn], names[archiveIn])
	if !f.firstCopyInterrupted(names[continuous.BusyIn]) {
		remains = append(remains, slices.DeleteFunc(names[continuous.ChunksIn], func(name string) bool { return !continuous.IsChunkName(name) })...)
	}
	if len(remains) > 0 {
		return &MomentError{Wanted: when, Why: fmt.Errorf("%w: the target contains objects of a backup (%s, such as %s), but no full copy that this release can read: "+
			"check whether an expiry rule of the object store has removed objects, or whether a newer release of savepoint wrote the backup", engine.ErrCorrupt, plural.Count(len(remains), "object"), slices.Min(remains))}
	}
	if d, ok := f.Client.Target.(dir); ok { // Its List does not distinguish a disk that is not mounted.
		if _, err := os.Stat(filepath.Dir(filepath.Clean(string(d)))); err != nil {
			return &MomentError{Wanted: when, Why: err}
		}
		return &MomentError{Wanted: when, Why: fmt.Errorf("%w in %s", ErrEmpty, string(d))}
	}
	return &MomentError{Wanted: when, Why: ErrEmpty}
}

// firstCopyInterrupted reports whether the target shows signs of a new database that stopped during
// its first full copy, which would explain chunks without a manifest. There are two signs. One is
// that busy, the list of markers of copies in progress, includes that database's marker. The other
// is that its log still begins with change 1, which the prune after a complete copy would have
// removed.
func (f *finder) firstCopyInterrupted(busy []string) bool {
	return slices.ContainsFunc(f.All, func(g *continuous.Generation) bool {
		if !f.Unused(g) {
			return false
		}
		hasFirstChange := g.Reach(0) > 0
		return hasFirstChange || slices.Contains(busy, busyName(g.Opening))
	})
}
