package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// records yields the records of a machine with their events as readable documents. It includes
// records that a recovery discarded. It omits those that are not in the file, which the caller must
// mention; see cli_archived.go.
func (d *database) records(ctx context.Context, h savepoint.Head, r savepoint.EventRange) iter.Seq2[savepoint.AnyRecord, error] {
	r.GivenUp, r.InFile = true, true
	return func(yield func(savepoint.AnyRecord, error) bool) {
		for rec, err := range d.Events(ctx, h.Kind, h.ID, r) {
			if !yield(*asStored(d.withText(ctx, &rec)), err) {
				return
			}
		}
	}
}

// asStored clears the Reason of a machine's first event, so that the record is printed as it is
// stored. The library adds that reason only when it reads the record.
func asStored(r *savepoint.AnyRecord) *savepoint.AnyRecord {
	if r.Reason == record.Created && !strings.HasPrefix(r.Name, "_") {
		r.Reason = ""
	}
	return r
}

func timeOf(micros int64) time.Time { return time.UnixMicro(micros).UTC() }

// shown is the state of a machine at a point in time, as the show command prints it.
type shown struct {
	savepoint.Head
	state display.Document
	// after holds the records between the state and the requested point, which cannot be applied
	// without the application's types. It is empty if the state is exact.
	after []savepoint.AnyRecord
	lost  error // why further records cannot be read; nil if after is complete
}

// stateAt returns the state of a machine at a point in time. If this binary or the running server
// has the types, it rebuilds the state. Otherwise the result is the latest stored state up to that
// point.
func (d *database) stateAt(ctx context.Context, head savepoint.Head, m *pointFlag) (*shown, error) {
	if d.live != nil {
		if s, err := d.shownAt(ctx, head, m); err != nil || s.Behind == 0 {
			return s, err
		}
	}
	_, err := d.program.machines(ctx, d.DB, head.Kind)
	if err != nil && !errors.Is(err, errNoTypes) {
		return nil, err
	}
	s, shownErr := d.shownAt(ctx, head, m)
	if err != nil && errors.Is(shownErr, savepoint.ErrDeleted) && s.Deleted {
		return s, nil
	}
	return s, shownErr
}

func (d *database) shownAt(ctx context.Context, head savepoint.Head, m *pointFlag) (*shown, error) {
	s := &shown{}
	h, stored, err := storedAt(ctx, d.DB, head.Kind, head.ID, m.point())
	s.Head = h
	if err != nil {
		return s, err
	}
	doc, err := codec.Document(stored.State)
	s.state = display.Document{Stored: doc, Text: d.texts.State(ctx, &h, stored.Typed, doc)}
	if err != nil || s.Behind == 0 {
		return s, err
	}
	if s.Seq == 0 { // the initial state
		s.Created, s.Updated = head.Created, head.Created
	}
	if _, base, err := headOf(ctx, d.DB, head.Kind, head.ID); err != nil {
		return s, err
	} else if base > s.Seq { // the base is stored as this state and the events after it
		s.lost = fmt.Errorf("%w %q, which are needed to replay records %d to %d", errNoTypes, head.Kind, s.Seq+1, min(base, s.Seq+s.Behind))
		return s, nil
	}
	for r, err := range d.records(ctx, s.Head, savepoint.EventRange{After: s.Seq, To: s.Seq + s.Behind}) {
		if err != nil {
			s.lost = err
			break
		}
		if r.Name != record.Marked {
			s.after = append(s.after, r)
		}
	}
	return s, nil
}

// storedAt returns the head of a machine at point p, and its state in encoded form.
func storedAt(ctx context.Context, db *savepoint.DB, kind, id string, p savepoint.Point) (savepoint.Head, exchange.Stored, error) {
	var stored exchange.Stored
	for st, err := range db.States(exchange.WithStored(ctx, &stored), kind, id, p) {
		return st.Head, stored, err
	}
	return savepoint.Head{}, stored, savepoint.ErrNotFound // unreachable: there is always a first value
}

// last returns the seq of the last record at or before the requested point.
func (s *shown) last() uint64 {
	if n := len(s.after); n > 0 {
		return s.after[n-1].Seq
	}
	return s.Seq
}

// withText replaces r.Event with a readable document, in which values such as UUIDs and decimals
// appear as text. It returns r.
func (d *database) withText(ctx context.Context, r *savepoint.AnyRecord) *savepoint.AnyRecord {
	if doc, ok := r.Event.(savepoint.Doc); ok {
		r.Event = d.texts.Event(ctx, r, doc)
	} else if doc, err := codec.Normalize(r.Event); err == nil {
		r.Event = d.texts.Event(ctx, r, doc)
	}
	return r
}
