package swarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	sp "github.com/liap-tui/savepoint"
)

func everything(*record) bool { return true }

// checkLists checks List for every kind, with each of its filters.
func (w *world) checkLists() {
	for k := range w.stores {
		w.checkList("of all games", k, sp.ListOptions{Deleted: true}, everything)
		if !w.on("labels") {
			continue // runs without the feature never build the index
		}
		for _, who := range append([]string{anonymous}, players...) {
			found := w.checkList("by label", k, sp.ListOptions{Label: who}, func(r *record) bool {
				return slices.Contains(r.State.Core.Players, who)
			})
			if found {
				w.use("labels")
			}
		}
		w.checkPhases(k)
		since := w.Clock - w.rng.Int64N(30)
		w.checkList("with Since", k, sp.ListOptions{Since: time.UnixMicro(since)}, func(r *record) bool {
			return r.Active >= since
		})
		idle := sp.ListOptions{Until: time.UnixMicro(since), Deleted: true}
		w.checkList("with Until", k, idle, func(r *record) bool { return r.Active <= since })
	}
}

// checkPhases checks that each live game of a kind is listed under exactly one phase: the one that
// Load reports.
func (w *world) checkPhases(k int) {
	listed := map[name][]string{}
	for _, phase := range []string{"open", "lobby", "play", "match", "over", "overtime", "forfeit"} {
		for h, err := range w.stores[k].List(ctx, sp.ListOptions{Phase: phase}) {
			w.must("List", err)
			listed[name{k, h.ID}] = append(listed[name{k, h.ID}], phase)
		}
	}
	for _, id := range ids {
		n, want := name{k, id}, []string(nil)
		if m := w.Model[n]; m.missing() == nil {
			want = []string{w.phase(w.Version, m.last().State.Core.Stage)}
		}
		w.same("List by phase", n, want, listed[n])
	}
}

// checkList compares a list with the games whose latest record matches, and reports whether there
// are any.
func (w *world) checkList(what string, k int, o sp.ListOptions, match func(*record) bool) bool {
	type item struct {
		id      string
		seq     uint64
		deleted bool
	}
	var want, got []item
	for _, n := range w.Model.names() {
		if m := w.Model[n]; n.Kind == k && (o.Deleted || !m.last().Deleted) && match(m.last()) {
			want = append(want, item{n.ID, m.seq(), m.last().Deleted})
			if w.AsStored && m.last().State.Core.Stage == stageOver {
				w.use("asstored")
			}
		}
	}
	var heads []sp.Head
	for h, err := range w.stores[k].List(ctx, o) {
		w.must("List", err)
		got, heads = append(got, item{h.ID, h.Seq, h.Deleted}), append(heads, h)
	}
	if w.on("hideids") {
		slices.SortFunc(got, func(a, b item) int { return name{k, a.id}.compare(name{k, b.id}) })
	}
	if !slices.Equal(want, got) {
		w.same("List "+what, fmt.Sprintf("kind %d, %+v", k, o), want, got)
	}
	if w.on("labels") {
		w.checkNewest(what, k, o, heads)
	}
	return len(got) > 0
}

// checkNewest checks that the pages of a list with Newest contain the given heads, latest first.
func (w *world) checkNewest(what string, k int, o sp.ListOptions, heads []sp.Head) {
	slices.SortFunc(heads, func(a, b sp.Head) int { return cmp.Or(b.Updated.Compare(a.Updated), cmp.Compare(a.ID, b.ID)) })
	var want, got []string
	for _, h := range heads {
		want = append(want, h.ID)
	}
	o.Newest, o.Limit = true, 2
	for range len(want)/o.Limit + 1 {
		for h, err := range w.stores[k].List(ctx, o) {
			w.must("List", err)
			got, o.Until, o.After = append(got, h.ID), h.Updated, h.ID
		}
	}
	w.same("List with Newest "+what, fmt.Sprintf("kind %d, %+v", k, o), want, got)
}

// checkQueries checks Query and Feed.
func (w *world) checkQueries() {
	all := w.query(sp.Query{})
	w.checkRecords("Query", all, everything)
	who := pick(w.rng, players)
	some := w.query(sp.Query{Actor: who, Newest: true})
	slices.Reverse(some)
	w.checkRecords("Query by actor", some, func(r *record) bool { return r.Actor == who })
	action := pick(w.rng, []string{"join", "stage", "roll"})
	w.checkRecords("Query by action", w.query(sp.Query{Action: action}), func(r *record) bool {
		return r.Move.Name == action && r.Version <= w.Version // Newer events have no type, so no Label.
	})
	if len(all) == 0 || !w.on("feed") {
		return
	}
	limited, cancel := context.WithTimeout(ctx, w.env.waitLimit)
	defer cancel()
	var fed []sp.AnyRecord
	for r, err := range w.db.Feed(limited, 0) {
		if errors.Is(err, sp.ErrCompacted) { // The projections check these reports; see audit.
			continue
		}
		w.must("Feed", err)
		fed = append(fed, r)
		if r.Pos >= all[len(all)-1].Pos {
			break
		}
	}
	w.checkRecords("Feed", fed, everything)
	w.use("feed")
}

// query returns all pages of a query.
func (w *world) query(q sp.Query) (all []sp.AnyRecord) {
	for q.Limit = 40; ; {
		page, err := w.db.Query(ctx, q)
		w.must("Query", errors.Join(append(page.Damaged, err)...))
		all = append(all, page.Records...)
		if q.Cursor = page.Next; q.Cursor == "" {
			return all
		}
	}
}

// checkRecords compares records of all games with the records of the model that match. They must
// be in the order in which they were written.
func (w *world) checkRecords(what string, records []sp.AnyRecord, match func(*record) bool) {
	missing := map[place]bool{}
	for n, m := range w.Model {
		for seq := m.Base + 1; seq <= m.seq(); seq++ {
			if match(m.record(seq)) {
				missing[m.place(n, seq)] = true
			}
		}
	}
	pos, tick, seqs := uint64(0), 0, map[name]uint64{}
	for _, r := range records {
		if r.Kind == tallyKind.Name || r.Kind == arenaKind.Name {
			continue
		}
		n := w.nameOf(&r.Meta)
		m, where := w.Model[n], place{n, r.Seq, r.Time.UnixMicro()}
		leftover := m != nil && r.Seq > m.First && r.Seq <= m.Leftover && match(m.record(r.Seq))
		if !missing[where] && !leftover {
			w.fail(what+": an unexpected record", "record %d of %v", r.Seq, n)
		}
		delete(missing, where)
		w.sameMeta(what, n, &r.Meta)
		written := max(m.record(r.Seq).Tick, w.Imported)
		if r.Pos <= pos || r.Seq <= seqs[n] || written < tick {
			w.fail(what+": order", "record %d of %v: position %d after %d", r.Seq, n, r.Pos, pos)
		}
		pos, tick, seqs[n] = r.Pos, written, r.Seq
	}
	if len(missing) > 0 {
		w.fail(what+": missing records", "%v", missing)
	}
}
