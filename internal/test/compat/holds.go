package compat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
)

// Holds returns the contents of the database as JSON: each machine with its head, records,
// snapshots, revisions, recoveries and its state at each point, and the order of all records.
func (g *Games) Holds(ctx context.Context) (string, error) {
	kinds := map[string]any{}
	for _, s := range storesOf(g).tables {
		kinds[s.Kind()] = holds(ctx, s)
	}
	kinds["room"], kinds["purse"] = holds(ctx, storesOf(g).rooms), holds(ctx, storesOf(g).purses)
	if matches := holds(ctx, storesOf(g).matches); len(matches) > 0 { // see HasMatches
		kinds["match"] = matches
	}
	if realms := g.holdsRealms(ctx); len(realms) > 0 { // see HasRealms
		kinds["realm"] = realms
	}
	if duels := holds(ctx, storesOf(g).duels); len(duels) > 0 { // see HasDuels
		kinds["duel"] = duels
	}
	if bouts := holds(ctx, storesOf(g).bouts); len(bouts) > 0 { // see HasBouts
		kinds["bout"] = bouts
		kinds[scoreKind] = holds(ctx, storesOf(g).scores)
		kinds[markerKind] = holds(ctx, storesOf(g).markers)
	}
	var order []any
	page, err := g.DB.Query(ctx, savepoint.Query{Limit: 10000})
	for _, r := range page.Records {
		order = append(order, fmt.Sprintf("%d %s/%s %d", r.Pos, r.Kind, r.ID, r.Seq))
	}
	for _, d := range page.Damaged {
		order = append(order, said(d))
	}
	reader, err2 := g.DB.FeedPos(ctx, Reader)
	b, err3 := json.MarshalIndent(map[string]any{"kinds": kinds, "order": order, "reader": reader}, "", " ")
	return string(b), errors.Join(err, err2, err3)
}

// Mirrored returns, as JSON, the current state of each machine that has a snapshot of that state.
// Those are the states that a mirror contains.
func (g *Games) Mirrored(ctx context.Context) (string, error) {
	states := map[string]any{}
	for _, s := range storesOf(g).tables {
		mirrored(ctx, s, states)
	}
	mirrored(ctx, storesOf(g).rooms, states)
	mirrored(ctx, storesOf(g).purses, states)
	mirrored(ctx, storesOf(g).duels, states)
	b, err := json.MarshalIndent(states, "", " ")
	return string(b), err
}

func mirrored[S any](ctx context.Context, s *savepoint.Store[S], states map[string]any) {
	for h, err := range s.List(ctx, savepoint.ListOptions{}) {
		for i := range s.Snapshots(ctx, h.ID, savepoint.SnapshotRange{Newest: true, Limit: 1}) {
			if i.Seq == h.Seq {
				st, err2 := s.Load(ctx, h.ID)
				states[s.Kind()+"/"+h.ID] = []any{st.Seq, st.Value, said(errors.Join(err, err2))}
			}
		}
	}
}

func holds[S any](ctx context.Context, s *savepoint.Store[S]) map[string]any {
	event := func(e savepoint.Event[S]) any { return e }
	return holdsAs(ctx, s, event, func(id string, p savepoint.Point) (savepoint.Head, any, error) {
		st, err := s.At(ctx, id, p)
		return st.Head, st.Value, err
	})
}

// holdsRealms describes the loaded games instead of their documents, and omits the contents of the
// patches. A later release may present both differently.
func (g *Games) holdsRealms(ctx context.Context) map[string]any {
	event := func(savepoint.Event[keep.Document]) any { return nil }
	return holdsAs(ctx, storesOf(g).realms.Machines(), event, func(id string, p savepoint.Point) (savepoint.Head, any, error) {
		st, err := storesOf(g).realms.At(ctx, id, p)
		if err != nil {
			return st.Head, nil, err
		}
		return st.Head, describe(st.Value), nil
	})
}

// holdsAs describes each machine of s. The functions event and at provide the descriptions of its
// events and states.
func holdsAs[S any](ctx context.Context, s *savepoint.Store[S], event func(savepoint.Event[S]) any, at func(id string, p savepoint.Point) (savepoint.Head, any, error)) map[string]any {
	machines := map[string]any{}
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			machines[h.ID+": damaged"] = said(err)
			continue
		}
		m := map[string]any{"head": fields(h)}
		var records, snapshots, revisions, recoveries []any
		points := map[string]savepoint.Point{"now": savepoint.Latest(), "before the error": savepoint.BeforeError()}
		for seq := range h.Seq + 1 {
			points[fmt.Sprint("after ", seq)] = savepoint.AtSeq(seq)
		}
		_, base, _ := bridge.Of(s.DB()).Head(ctx, h.Kind, h.ID) // Earlier releases lack EventRange.InFile.
		for r, err := range s.Events(ctx, h.ID, savepoint.EventRange{After: base, GivenUp: true}) {
			records = append(records, map[string]any{"meta": fields(r.Meta), "event": event(r.Event), "error": said(err)})
			if r.Seq%4 == 1 {
				points[fmt.Sprint("at the time of ", r.Seq)] = savepoint.AtTime(r.Time)
			}
		}
		for i, err := range s.Snapshots(ctx, h.ID, savepoint.SnapshotRange{}) {
			snapshots = append(snapshots, map[string]any{"info": fields(i), "error": said(err)})
			points[fmt.Sprint("snapshot ", i.Seq)] = savepoint.AtSnapshot(i.Seq)
		}
		for r, err := range s.Revisions(ctx, h.ID) {
			revisions = append(revisions, map[string]any{"head": fields(r), "error": said(err)})
			if err == nil {
				points["revision "+r.RevisionName] = savepoint.AtRevisionName(r.RevisionName)
			}
		}
		for r, err := range s.Recoveries(ctx, h.ID) {
			recoveries = append(recoveries, map[string]any{"seq": r.Seq, "to": r.Report.To, "restored": r.Report.Restored, "error": said(err)})
		}
		states := map[string]any{}
		for name, p := range points {
			if head, state, err := at(h.ID, p); err != nil {
				states[name] = said(err)
			} else {
				states[name] = map[string]any{"seq": head.Seq, "phase": head.Phase, "state": state}
			}
		}
		m["records"], m["snapshots"], m["revisions"], m["recoveries"], m["states"] = records, snapshots, revisions, recoveries, states
		machines[h.ID] = m
	}
	return machines
}

// fields returns the nonzero fields of a struct that are visible in JSON. A later release may add
// fields, which must be zero for these files or hidden from JSON, as Meta.Drew is.
func fields(of any) map[string]any {
	m := map[string]any{}
	for v, i := reflect.ValueOf(of), 0; i < v.NumField(); i++ {
		if f := v.Type().Field(i); f.IsExported() && f.Tag.Get("json") != "-" && !v.Field(i).IsZero() {
			m[f.Name] = v.Field(i).Interface()
		}
	}
	return m
}

// known maps errors to fixed words, because error messages may change between releases. The first
// match is used.
var known = []struct {
	err  error
	word string
}{
	{savepoint.ErrDeleted, "deleted"}, {savepoint.ErrNotFound, "not found"}, {savepoint.ErrNoPoint, "no point"}, {savepoint.ErrCompacted, "compacted"}, {savepoint.ErrUnsupported, "unsupported"},
}

func said(err error) any {
	for _, k := range known {
		if errors.Is(err, k.err) {
			return k.word
		}
	}
	if err != nil {
		return "other: " + err.Error()
	}
	return nil
}

// Verify replays each machine, and returns an error for any difference from the stored states.
func (g *Games) Verify(ctx context.Context) (err error) {
	for _, s := range storesOf(g).tables {
		err = errors.Join(err, verify(ctx, s))
	}
	return errors.Join(err, verify(ctx, storesOf(g).rooms), verify(ctx, storesOf(g).purses), verify(ctx, storesOf(g).matches), verify(ctx, storesOf(g).duels), verify(ctx, storesOf(g).bouts), verify(ctx, storesOf(g).realms.Machines()))
}

func verify[S any](ctx context.Context, s *savepoint.Store[S]) (found error) {
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			return err
		}
		if r, err := s.Verify(ctx, h.ID); err != nil && !errors.Is(err, savepoint.ErrUnsupported) {
			found = errors.Join(found, err)
		} else if err == nil && len(r.Divergences)+len(r.Gaps) > 0 {
			found = errors.Join(found, fmt.Errorf("%s/%s: %+v", h.Kind, h.ID, r))
		}
	}
	return found
}

// Write appends an event to each machine, and retries an earlier write to each Table kind with the
// same idempotency key.
func (g *Games) Write(ctx context.Context) (err error) {
	for _, s := range storesOf(g).tables {
		h, again := s.Append(ctx, "long", joined{"bob"}, savepoint.By("system"), savepoint.Key(Repeated))
		if again == nil && !h.Repeated {
			again = fmt.Errorf("%s: the key of an earlier write is forgotten", s.Kind())
		}
		err = errors.Join(err, again, write(ctx, s, joined{"zoe"}, played{Card: "the last one"}))
	}
	err = errors.Join(err, write(ctx, storesOf(g).matches, rolled{}), write(ctx, storesOf(g).duels, struckTwice{Field: 47, Last: true}), write(ctx, storesOf(g).bouts, scored{}), g.writeRealms(ctx))
	return errors.Join(err, write(ctx, storesOf(g).rooms, document.Update{Set: map[string]any{"seen": true}}), write(ctx, storesOf(g).purses, paid{"copper", 1}))
}

func write[S any](ctx context.Context, s *savepoint.Store[S], events ...savepoint.Event[S]) error {
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			return err
		}
		event := events[len(events)-1]
		if h.Deleted {
			event = events[0]
		}
		if h.Phase == "over" {
			continue
		}
		if _, err := s.Append(ctx, h.ID, event, savepoint.IfSeq(h.Seq)); err != nil {
			return err
		}
	}
	return nil
}

// Unarchive restores the logs of all tables, realms, duels and bouts from the archive, and returns the
// number of segments.
func (g *Games) Unarchive(ctx context.Context) (found int, err error) {
	found, err = unarchive(ctx, storesOf(g).realms.Machines())
	n, err2 := unarchive(ctx, storesOf(g).duels)
	m, err3 := unarchive(ctx, storesOf(g).bouts)
	found, err = found+n+m, errors.Join(err, err2, err3)
	for _, s := range storesOf(g).tables {
		n, err2 := unarchive(ctx, s)
		found, err = found+n, errors.Join(err, err2)
	}
	return found, err
}

func unarchive[S any](ctx context.Context, s *savepoint.Store[S]) (found int, _ error) {
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			return found, err
		}
		switch r, err := s.Unarchive(ctx, h.ID); {
		case err == nil:
			found += r.Segments
		case !errors.Is(err, archive.ErrNotFound) && !errors.Is(err, savepoint.ErrNotFound) && !errors.Is(err, savepoint.ErrUnsupported):
			return found, err
		}
	}
	return found, nil
}
