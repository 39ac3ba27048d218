package registration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Lists, timers and retention read a machine's phase and labels from its stored head. This file
// finds out whether a new program computes other ones, although its version does not say so.

const (
	candidates  = 4096 // the latest records, and then the first heads, from which the sample is chosen
	sampleSize  = 128
	sampleLimit = time.Second // during a handover, the players wait for the sample
)

// checkListed compares a sample of the stored heads with what the kind computes, unless the same
// program has registered the kind last time. It sets the time up to which lists must compute the
// labels themselves.
//
// Another phase is a problem, because it could end or reopen games. So are other labels in a shared
// database, where the previous release goes on storing its own. A program that has been accepted
// before, or to which the operator rolls back, is never rejected. Nor is a tool.
func (c *checker) checkListed(ctx context.Context, k *core.Kind) (problems []string, err error) {
	programs, err := kindnote.ReadPrograms(ctx, c.db.Notes, k.StoredName)
	if err != nil {
		return nil, err
	}
	c.relabeled = programs.Relabeled
	// Commands register the kinds of packages keep and document without the application's functions.
	withoutFunctions := k.Untyped() || (c.isTool() && k.StateIsDoc && k.Labels == nil)
	if programs.IsLatest(c.program) || k.IsNew || withoutFunctions || c.probe != nil {
		return nil, nil
	}
	// Until the kind is accepted, its catalog serves only to say which stored labels are used.
	k.Catalog = c.db.Catalog.Unregistered(k.StoredName)
	k.Catalog.Version, k.Catalog.Relabeled = k.PackedVersion, programs.Relabeled
	mayReject := !slices.Contains(programs.Accepted, c.program) && !k.RolledBack && k.Fields.Waiver == nil
	began := time.Now()
	ids, latest := c.sample(ctx, k)
	for _, id := range ids {
		h, want, certain := c.listedAs(ctx, k, id)
		otherLabels := want.Labels != nil && !slices.Equal(want.Labels, h.Labels)
		if otherLabels {
			c.relabeled = max(c.relabeled, latest, core.Micros(c.db.Catalog.Now())) // The clock may have gone back.
		}
		switch {
		case !certain || !mayReject:
		case want.Phase != h.Phase:
			problems = []string{fmt.Sprintf("machine %q is stored in phase %q, but Phase returns %q, so lists and timers would miss it: raise Kind.Version, and add a migration of the state, whose Up may return its argument",
				id, h.Phase, want.Phase)}
		case otherLabels && c.db.Options.Shared && problems == nil:
			problems = []string{fmt.Sprintf("machine %q is stored with other labels than Labels returns, so lists would miss it: raise the minor number of Kind.Version", id)}
		}
		if time.Since(began) > sampleLimit {
			break
		}
	}
	if c.isTool() {
		core.Attached[overlooked](k).problems = problems
		return nil, nil
	}
	return problems, nil
}

// overlooked is attached to a kind that a tool has registered, and holds what checkRenamed has found
// in a new kind, or checkListed in another.
type overlooked struct {
	problems []string
	err      error
}

// Overlooked returns the problems for which a server would reject a registered kind, but a command
// or a read-only database does not.
func Overlooked(ctx context.Context, db *core.DB, k *core.Kind) ([]string, error) {
	if k.IsNew && migration.IsTool(db) {
		return renamed(ctx, db, k)
	}
	o := core.Attached[overlooked](k)
	return o.problems, o.err
}

// sample chooses machines whose heads may be stale. It takes turns among their combinations of a
// phase and sorts of labels, so that it also includes the rare ones. It ignores failed reads, which
// say nothing about the program. latest is the time of the last record that it has seen.
func (c *checker) sample(ctx context.Context, k *core.Kind) (ids []string, latest int64) {
	wanted := min(c.countCompared(ctx, k), sampleSize)
	if wanted == 0 {
		return nil, 0
	}
	limit, began := candidates, time.Now()
	if k.Erasable { // Each head needs its key.
		limit = sampleSize / 2
	}
	var turns [sampleSize][]string
	seen, taken := map[string]bool{}, map[string]int{}
	consider := func(h *heads.Stored, err error) bool {
		if err != nil || h.Err != nil { // A key store that is down may take long for each head.
			return err == nil && time.Since(began) < sampleLimit
		}
		latest = max(latest, h.Head.Updated)
		if seen[h.ID] || !isCompared(k, &h.Head) {
			return true
		}
		id := strings.Clone(h.ID)
		seen[id] = true
		sorts := []string{h.Head.Phase}
		for _, label := range h.Head.Labels {
			sort, _, _ := strings.Cut(label, ":")
			sorts = append(sorts, sort)
		}
		group := strings.Join(slices.Compact(sorts), "\x00")
		if turn := taken[group]; turn < sampleSize {
			turns[turn] = append(turns[turn], id)
			taken[group]++
		}
		return true
	}
	if last, err := c.db.Catalog.LastPosition(ctx); err == nil {
		recent, _ := k.Catalog.WrittenBetween(ctx, last-min(last, uint64(limit)), last)
		var keys []string
		for _, id := range recent.IDs {
			keys = append(keys, k.KeyOf(id))
		}
		heads.Lookup(ctx, c.db.Engine, keys)(consider)
	}
	if len(seen) < wanted {
		heads.Sample(ctx, c.db.Engine, k.KeyOf(""), limit)(consider)
	}
	ids = slices.Concat(turns[:]...)
	return ids[:min(len(ids), sampleSize)], latest
}

// isCompared reports whether the sample may include a head. Those of finished machines that an older
// version wrote are left to the background check, because a start does not load such machines.
func isCompared(k *core.Kind, h *record.Head) bool {
	return feed.CanBeStale(k, h) && !(k.Final[h.Phase] && h.Version < k.PackedVersion)
}

// countCompared returns the number of heads that the sample may include.
func (c *checker) countCompared(ctx context.Context, k *core.Kind) (n int) {
	counts, _ := c.db.Engine.Counts(ctx)
	for _, count := range counts {
		if count.Kind == k.Number && isCompared(k, &record.Head{Version: count.Schema, Phase: count.Phase, Deleted: count.Deleted}) {
			n += int(count.Machines)
		}
	}
	return n
}

// listedAs returns a machine's stored head, and what the kind computes for it. That is not certain
// if the state depends on today's rules. The results are zero if the machine cannot be loaded.
func (c *checker) listedAs(ctx context.Context, k *core.Kind, id string) (h record.Head, want catalog.Listed, certain bool) {
	q := k.At(id).Latest()
	q.Mode = core.FileOnly
	err := parallel.Contain(func() error {
		return c.db.Callbacks.Run(func() error {
			s, err := c.db.ReadState(ctx, q)
			if err == nil && feed.CanBeStale(k, &s.Latest) {
				h, certain = s.Latest, s.FirstApplied == 0 && s.TailEnd == 0
				want, err = feed.ListedAs(c.db, k, s.Seq, &h, &s.State)
			}
			return err
		})
	})
	if err != nil {
		return record.Head{}, catalog.Listed{}, false
	}
	return h, want, certain
}

// noteProgram records that this program has been accepted. If that fails, as on a full disk, the
// next start makes the same comparison again.
func (c *checker) noteProgram(ctx context.Context, k *core.Kind) {
	if k.Untyped() || c.isTool() || c.db.Writable() != nil {
		return
	}
	if err := kindnote.AddProgram(ctx, c.db.Notes, k.StoredName, c.program, c.relabeled); err != nil {
		c.db.Log.Info("cannot record that this program has registered a kind", "kind", k.Name, "error", err)
	}
}
