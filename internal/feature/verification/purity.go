package verification

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A server runs each Apply once, so it cannot tell what else the result depends on. Package
// savepointtest finds that out here, by applying each event again to separate copies of its state.

// An event is applied up to mostRuns times, because Go iterates over a map of two entries in the
// same order seven times out of eight. The runs of one event decode about bytesPerEvent at most.
const (
	leastRuns     = 4
	mostRuns      = 128
	bytesPerEvent = 1 << 20
)

// CheckPurity returns an error for the first event of a machine whose Apply is not deterministic,
// or puts memory from outside the state and the event into the state. atAnotherTime must call its
// argument while the clock shows another time.
func CheckPurity(ctx context.Context, db *core.DB, k *core.Kind, id string, atAnotherTime func(func())) error {
	log := db.LogOf(k, id)
	r := k.NewReplay(id)
	head, err := log.Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return log.Lost(e)
		}
		if err := r.Start(e.KeepSnapshot()); err != nil {
			return err
		}
		return engine.Stop
	})
	if err != nil {
		return err
	}
	return r.Run(ctx, log, r.UpTo(head.Seq), func(e *machinelog.Entry) error {
		isEvent := !e.Record.KeepsState() && e.Record.Name != record.Replaced
		// A state in the middle of a write need not be decodable.
		if isEvent && k.CheckDecodable(k.Value(r.State)) == nil {
			if err := checkEvent(k, id, k.EncodeOrNil(r.State), e, atAnotherTime); err != nil {
				return fmt.Errorf("record %d: Apply of event %q %w", e.Seq, e.Record.Name, err)
			}
		}
		return r.Next(e)
	})
}

// checkEvent does the work of CheckPurity for one event and the encoded state before it.
func checkEvent(k *core.Kind, id string, before []byte, e *machinelog.Entry, atAnotherTime func(func())) error {
	first, err := k.ApplyAlone(id, before, e.Seq, e.Record)
	if err != nil {
		return impure(err)
	}
	want := k.EncodeOrNil(first)
	again := func() error {
		st, err := k.ApplyAlone(id, before, e.Seq, e.Record)
		if err != nil {
			return impure(err)
		}
		if path, shared := codec.SharedMemory(k.Value(first), k.Value(st)); shared {
			return fmt.Errorf("puts memory that all machines share, such as a package-level slice, map or pointer, into %s%s: assign a deep copy",
				k.StateType.Name(), path)
		}
		if how := compare.Encoded(k, want, k.EncodeOrNil(st)); len(how) > 0 {
			return impure(errors.New(firstOf(how)))
		}
		return nil
	}
	for range min(max(bytesPerEvent/(len(before)+1), leastRuns), mostRuns) {
		if err := again(); err != nil {
			return err
		}
	}
	atAnotherTime(func() { err = again() })
	return err
}

// impure returns the error for an Apply whose result differs when it is called again.
func impure(how error) error {
	return fmt.Errorf("is not deterministic (%w): use Meta.Time and Meta.Rand, iterate over maps in sorted order, and pass any other input in the event", how)
}
