package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// A full copy may need a chunk that a prune has already chosen to delete. So a prune stores a
// marker that lists its chunks, and then looks for copies in progress. A copy stores its own marker
// (see busy.go), and then looks for prunes. At least one of the two sees the other, and gives way.

const (
	announceFor = 30 * time.Second // how long a prune tries to store or remove its marker
	deleteFor   = 5 * time.Minute  // how long it sends deletes under one marker
	settleFor   = time.Second      // how long it waits for their outcome after an error or a cancellation
	// pruningFor is the life of the marker. It allows for late deletes and for different clocks.
	pruningFor = deleteFor + lateManifest
)

// errPruned means that a full copy has waited for a prune, and must store its chunks again.
var errPruned = errors.New("a prune has removed chunks of the full copy")

// pruningHeader is the header of a prune's marker. The names of the chunks follow it, one per line.
type pruningHeader struct {
	Object string `json:"object"`
}

func pruningName(at time.Time, id uint64) string {
	return fmt.Sprintf("%s%s-%016x", continuous.PruningIn, at.UTC().Format(continuous.TimeForm), id)
}

// listPrunes returns the names of the markers of prunes.
func listPrunes(ctx context.Context, c *continuous.Client) (current, expired []string, err error) {
	names, err := c.List(ctx, continuous.PruningIn)
	if errors.Is(err, fs.ErrPermission) { // The bucket's policy may name only the older directories.
		return nil, nil, nil
	}
	for _, name := range names {
		when, digits, _ := strings.Cut(strings.TrimPrefix(name, continuous.PruningIn), "-")
		at, _ := time.Parse(continuous.TimeForm, when) // After an error, the rebuilt name differs.
		id, _ := strconv.ParseUint(digits, 16, 64)
		switch {
		case name != pruningName(at, id):
		case time.Since(at).Abs() < pruningFor:
			current = append(current, name)
		default:
			expired = append(expired, name)
		}
	}
	return current, expired, err
}

// sweep announces that it will delete the unused chunks, checks that they are still unused, and
// deletes them for at most deleteFor. It reports whether it should be called again for the rest.
func (p *pruner) sweep(ctx context.Context, unused, read map[string]bool) (more bool, err error) {
	header := pruningHeader{continuous.ObjectPrefix + "pruning" + continuous.Format1}
	body := strings.Join(slices.Sorted(maps.Keys(unused)), "\n")
	marker, err := continuous.EncodeObject(header, []byte(body))
	if err != nil {
		return false, err
	}
	name := pruningName(time.Now(), rand.Uint64())
	round, endRound := context.WithTimeout(ctx, deleteFor)
	defer endRound()
	// A marker that stays can delay the next full copy, so the requests that were sent may finish.
	sent, abandon := context.WithTimeout(context.WithoutCancel(ctx), deleteFor+announceFor)
	defer abandon()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(settleFor, abandon) })()
	announce, cancel := context.WithTimeout(sent, announceFor)
	defer cancel()
	// A prune must also work on a target that is full, or with credentials that can only delete.
	// It then relies on the server's periodic check, which replaces a copy that lacks a chunk.
	_ = p.Client.Put(announce, name, marker)

	var open, removed atomic.Int64 // deletes that may yet take effect, and chunks that are gone
	err = p.dropUsed(round, unused, read)
	if err == nil && !p.removed.Busy {
		names := slices.Collect(maps.Keys(unused))
		err = parallel.Each(round, continuous.Concurrency, len(names), func(ctx context.Context, i int) error {
			_, err := continuous.Call(ctx, p.Client, &continuous.Request{Method: "delete", Name: names[i]}, func(context.Context) (struct{}, error) {
				open.Add(1)
				if err := round.Err(); err != nil { // The marker may be gone.
					open.Add(-1)
					return struct{}{}, err
				}
				err := p.Client.Target.Delete(sent, names[i]) // A slow try goes on, so that its outcome is known.
				if err == nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
					open.Add(-1)
				}
				return struct{}{}, err
			})
			if err == nil {
				removed.Add(1)
			}
			return err
		})
	}
	outOfTime := err != nil && round.Err() != nil && ctx.Err() == nil
	endRound() // A try that starts late sends nothing.
	p.removed.Chunks += int(removed.Load())
	end := time.Now().Add(settleFor)
	if outOfTime { // The target is slow. The rest of the time is for removing the marker.
		end = time.Now().Add(announceFor / 2)
	}
	for open.Load() > 0 && time.Now().Before(end) && sent.Err() == nil {
		_ = pace.Rest(sent, 10*time.Millisecond)
	}
	if sent.Err() == nil && open.Load() == 0 {
		// After any failure, the marker expires.
		if err := p.Client.Delete(sent, name); errors.Is(err, fs.ErrPermission) {
			_ = p.Client.Put(sent, name, nil)
		}
	}
	if outOfTime && removed.Load() > 0 {
		return true, nil
	}
	return false, err
}

// awaitPrunes waits until no prune may delete any of the chunks. If it had to wait, it returns
// errPruned.
func (c *copier) awaitPrunes(ctx context.Context, chunks [][sha256.Size]byte) (waited error) {
	pauses := pace.Backoff{First: time.Second / 4, Max: 10 * time.Second}
	for {
		doomed, err := doomedChunks(ctx, c.client)
		if err != nil {
			return err
		}
		isDoomed := func(id [sha256.Size]byte) bool { return doomed[continuous.ChunkName(id)] }
		if len(doomed) == 0 || !slices.ContainsFunc(chunks, isDoomed) {
			return waited
		}
		if waited == nil {
			c.backup.log.Info("a full copy for the continuous backup is waiting for a prune that is deleting some of its chunks", "limit", pruningFor)
		}
		if err := pauses.Rest(ctx); err != nil {
			return err
		}
		waited = errPruned
	}
}

// doomedChunks returns the names of the chunks that prunes may still delete.
func doomedChunks(ctx context.Context, c *continuous.Client) (map[string]bool, error) {
	markers, _, err := listPrunes(ctx, c)
	if err != nil {
		return nil, err
	}
	doomed := map[string]bool{}
	for _, name := range markers {
		err := c.Read(ctx, name, continuous.MaxManifest, func(b []byte) error {
			b, err := continuous.DecodeObject(b, "pruning", &pruningHeader{})
			for chunk := range strings.FieldsSeq(string(b)) {
				doomed[chunk] = true
			}
			return err
		})
		// The prune of an incomplete marker has ended, or has yet to look for copies in progress.
		if continuous.UnlessMissing(err) != nil {
			return nil, err
		}
	}
	return doomed, nil
}
