package swarm

import (
	"context"
	"iter"
	"os"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// opSurvey makes the reads that checkAll leaves out.
func (w *world) opSurvey(n name) {
	w.flush()
	w.log("survey %v", n)
	s, ok := w.stores[n.Kind].(surveyed)
	if !ok || w.Model[n] == nil {
		return
	}
	w.must("Warm", s.warm(ids))
	w.checkLatest(n)
	if !w.snapshotOnly(n) {
		w.checkWatchedRecords(s, n)
		w.checkRevisions(s, n)
	}
	w.use("survey")
}

// surveyed holds the methods of an event kind's store that only opSurvey uses.
type surveyed interface {
	warm(ids []string) error
	watchRecords(ctx context.Context, id string, after uint64) iter.Seq2[sp.Record[any], error]
	revisions(id string) iter.Seq2[sp.Head, error]
}

func (t typedStore[S]) warm(ids []string) error { return t.Store.Warm(ctx, ids...) }

func (t typedStore[S]) revisions(id string) iter.Seq2[sp.Head, error] {
	return t.Store.Revisions(ctx, id)
}

func (t typedStore[S]) watchRecords(ctx context.Context, id string, after uint64) iter.Seq2[sp.Record[any], error] {
	return func(yield func(sp.Record[any], error) bool) {
		for r, err := range t.Store.Watch(ctx, id, after) {
			if !yield(sp.Record[any]{Meta: r.Meta}, err) {
				return
			}
		}
	}
}

// checkWatchedRecords checks that Store.Watch yields each record after a random one, or reports that
// some are gone.
func (w *world) checkWatchedRecords(s surveyed, n name) {
	m := w.Model[n]
	seq := w.rng.Uint64N(m.seq())
	limited, cancel := context.WithTimeout(ctx, w.env.waitLimit)
	defer cancel()
	for r, err := range s.watchRecords(limited, n.ID, seq) {
		if seq++; seq <= m.Base {
			w.expect("Watch before the base", sp.ErrCompacted, err)
			return
		}
		if rec := m.record(seq); w.lacks(rec) && (rec.Name == "move" || rec.Name == "_replaced") {
			w.expect("Watch", sp.ErrNewer, err)
		} else {
			w.must("Watch", err)
			w.sameMeta("Watch", n, &r.Meta)
		}
		if w.same("Watch: seq", n, seq, r.Seq); seq == m.seq() {
			return
		}
	}
	w.fail("Watch ends early", "%v: after record %d", n, seq)
}

func (w *world) checkRevisions(s surveyed, n name) {
	m := w.Model[n]
	var want, got []uint64
	for seq := m.Base; seq <= m.seq(); seq++ {
		if r := m.record(seq); r.Saved {
			want = append(want, seq, r.Revision)
		}
	}
	for head, err := range s.revisions(n.ID) {
		w.must("Revisions", err)
		got = append(got, head.Seq, head.Revision)
	}
	w.same("Revisions: seqs and numbers", n, want, got)
}

// opScrub reads and measures the entire file, which is intact.
func (w *world) opScrub(name) {
	w.log("scrub")
	bridge.Of(w.db).ScrubOnce()
	damages, err := w.db.Damages(ctx)
	w.must("Damages", err)
	if len(damages) > 0 {
		w.fail("a scrub finds corruption", "%+v", damages)
	}
	usage, err := w.db.Buckets(ctx)
	w.must("Buckets", err)
	if usage.Pages*usage.PageBytes > usage.FileBytes || len(usage.Buckets) == 0 {
		w.fail("Buckets is implausible", "%+v", usage)
	}
	w.use("scrub")
}

// opPause copies the file as any tool would, and compares the copy with the model.
func (w *world) opPause(name) {
	w.flush()
	w.log("copy the file during a Pause")
	path := w.backupPath()
	var content []byte
	w.must("Pause", w.db.Pause(ctx, func() (err error) {
		content, err = os.ReadFile(w.path())
		return err
	}))
	w.must("write the copy", os.WriteFile(path, content, 0o600))
	w.inCopy(path, w.options(warnUnclean), w.checkStored)
	w.must("remove the copy", os.Remove(path))
	w.use("pause")
}
