package savepointtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec"
)

// Exercise registers k in an in-memory database and calls play, which must append events. It may
// use the ID that it receives and any others, for example for a second ending. Exercise then checks
// the properties that savepoint relies on in every machine of the kind that has not been purged,
// and fails the test unless all of them hold:
//
//   - Every event of the kind was appended at least once, to any of the machines.
//   - Every event and state is unchanged by encoding and decoding: no encoding method loses data,
//     and no struct inside an any turns into a map.
//   - If Kind.Normalized is set, every Apply leaves the state normalized, as that field describes.
//     Exercise checks this after every event, even for large states.
//   - Only Apply changes a state. An event's Check method, the kind's Phase, Validate,
//     SnapshotWhen, Timer and Labels functions, and the callbacks of View and Update only read it.
//   - The see function of a view only reads the state, as view.NewIncremental requires. Every call
//     is checked, so create the View in play, and Load it for each player after each move.
//   - Apply is deterministic. Each event is applied many times to copies of the state before it,
//     and once while the clock shows another time. This fails if an Apply reads a clock, a random
//     source or a variable that changes, or depends on map iteration order.
//   - No Apply puts a package-level slice, map or pointer into the state, except in unexported
//     fields of a type that encodes itself.
//   - A replay of each machine yields the stored states. This fails if your code keeps the pointer
//     from View or Machine.State and writes through it later.
//
// A server does not look for nondeterminism or shared memory, so let play reach every branch of
// each Apply.
//
// Exercise overrides the kind's strategy with Hybrid, which stores both events and snapshots, and
// takes a snapshot every three events. An error from play also fails the test.
//
// Every run gets the same times and the same numbers from Meta.Rand, as if [FixSeed] had been
// called with seed 0. To use a different seed, call FixSeed with s.DB() at the start of play.
func Exercise[S any](t testing.TB, k savepoint.Kind[S], play func(ctx context.Context, s *savepoint.Store[S], id string) error) {
	t.Helper()
	if err := exercise(context.Background(), t, k, play); err != nil {
		t.Errorf("savepointtest: exercise %q: %v", k.Name, err)
	}
}

func exercise[S any](ctx context.Context, t testing.TB, k savepoint.Kind[S], play func(context.Context, *savepoint.Store[S], string) error) (err error) {
	k.Strategy, k.Retention = savepoint.Hybrid, savepoint.RetentionPolicy{}
	k.Snapshot = savepoint.SnapshotPolicy{Events: 3, Keep: -1}
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	clock := func() time.Time { at = at.Add(time.Second); return at }
	db, err := savepoint.OpenContext(exchange.WithScratch(ctx), savepoint.Memory, &savepoint.Options{Now: clock})
	if err != nil {
		return err
	}
	defer func() {
		if e := db.Close(); err == nil {
			err = e
		}
	}()
	bridge.Of(db).FixSeed(new(uint64))
	s, err := savepoint.Register(db, k)
	if err != nil {
		return err
	}
	bridge.Of(db).CheckNormalized(k.Name)
	const id = "exercise"
	if err := play(ctx, s, id); err != nil {
		return fmt.Errorf("play: %w", err)
	}
	if m := db.Stats().Mutations; m.Count > 0 {
		return fmt.Errorf("%s changed a state that it may only read: only Apply may change it", m.Function)
	}
	missing := maps.Clone(k.Events)
	var ids []string
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			return err
		}
		ids = append(ids, h.ID)
	}
	if ids == nil {
		return fmt.Errorf("%w: the play function left no machine to check: append events to the ID that it receives", savepoint.ErrNotFound)
	}
	for _, id := range ids {
		if err := checkRecords(ctx, s, &k, id, missing); err != nil {
			return fmt.Errorf("machine %q: %w", id, err)
		}
	}
	if err := losses(db); err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("the play function did not append the events %q: append each at least once", slices.Sorted(maps.Keys(missing)))
	}
	for _, id := range ids {
		err := bridge.Of(db).CheckPurity(ctx, k.Name, id, func(fn func()) { atAnotherTime(t, fn) })
		if err == nil {
			err = checkReplay(ctx, s, id)
		}
		if err != nil {
			return fmt.Errorf("machine %q: %w", id, err)
		}
	}
	return nil
}

// checkRecords checks each record of a machine, and removes its event from missing.
func checkRecords[S any](ctx context.Context, s *savepoint.Store[S], k *savepoint.Kind[S], id string, missing savepoint.Events[S]) error {
	for rec, err := range s.Events(ctx, id, savepoint.EventRange{}) {
		if err != nil {
			return err
		}
		delete(missing, rec.Name)
		if err := askTimer(ctx, s, k.Timer, id, rec.Seq); err != nil {
			return err
		}
	}
	return nil
}

// atAnotherTime calls fn while time.Now returns another time, if the test allows that.
func atAnotherTime(tb testing.TB, fn func()) {
	now := time.Now()
	if inBubble := now == now.Round(0); inBubble { // A fake clock has no monotonic reading.
		time.Sleep(time.Second + time.Millisecond + time.Microsecond + time.Nanosecond)
		fn()
	} else if t, ok := tb.(*testing.T); ok {
		synctest.Test(t, func(*testing.T) { fn() })
	} else {
		fn()
	}
}

// checkReplay returns an error unless a replay of a machine produces its stored states.
func checkReplay[S any](ctx context.Context, s *savepoint.Store[S], id string) error {
	rep, err := s.Verify(ctx, id)
	switch {
	case err != nil || rep.OK():
		return err
	case len(rep.Divergences) == 0:
		return errors.New(rep.String())
	}
	return fmt.Errorf("the replayed state differs from the stored one: %s", rep.Divergences[0])
}

// losses returns an error for each Apply that has broken the promise of Kind.Normalized.
func losses(db *savepoint.DB) error {
	var lost []error
	for _, r := range db.Health().Reasons {
		if r.What == "lossy" {
			lost = append(lost, errors.New(r.Text))
		}
	}
	return errors.Join(lost...)
}

// askTimer calls the kind's Timer, if any, with the state after a record, and checks that it leaves
// the state unchanged. This is needed because play runs no timers.
func askTimer[S any](ctx context.Context, s *savepoint.Store[S], timer func(*savepoint.State[S]) (time.Time, savepoint.Event[S]), id string, seq uint64) error {
	if timer == nil {
		return nil
	}
	st, err := s.At(ctx, id, savepoint.AtSeq(seq))
	if errors.Is(err, savepoint.ErrDeleted) {
		return nil
	} else if err != nil {
		return err
	}
	before, err := codec.Normalize(st.Value)
	if err != nil {
		return err
	}
	kept, err := s.At(ctx, id, savepoint.AtSeq(seq)) // An encoding method may vary its bytes.
	if err != nil {
		return err
	}
	timer(&st)
	after, err := codec.Normalize(st.Value)
	if err == nil && !codec.Equal(before, after) && !codec.SameValues(kept.Value, st.Value) {
		err = errors.New("Kind.Timer changed a state that it may only read: only Apply may change it")
	}
	return err
}
