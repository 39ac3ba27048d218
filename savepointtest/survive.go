package savepointtest

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// survives reads the state and events of the golden file old with the current kind k, and returns
// the problems that it finds. Decoding is strict, so a value that can be read has lost no data.
func survives[S any](k savepoint.Kind[S], old *golden) (problems []string) {
	defer func() {
		if p := recover(); p != nil {
			problems = append(problems, fmt.Sprint("panic: ", p))
		}
	}()
	var v savepoint.Version
	if _, err := fmt.Sscanf(old.Version, "%d.%d.%d", &v.Major, &v.Minor, &v.Patch); err != nil {
		return []string{fmt.Sprintf("its version %q: %v", old.Version, err)}
	}
	names := slices.Sorted(maps.Keys(old.Events))
	e := memory.New()
	if err := store(e, k.Name, v, old, names); err != nil {
		return []string{err.Error()}
	}
	// The generated values are only read. Remove the kind's rules, which could reject them.
	k.New = nil
	k.Phase = nil
	k.Legal = nil
	k.Validate = nil
	k.Final = nil
	k.SnapshotWhen = nil
	k.Strategy, k.Retention = savepoint.EventSourced, savepoint.RetentionPolicy{}
	db, err := savepoint.OpenContext(exchange.WithScratch(context.Background()), "golden", &savepoint.Options{Engine: e})
	if err != nil {
		return []string{err.Error()}
	}
	defer db.Close()
	s, err := savepoint.Register(db, k)
	if err != nil {
		return []string{err.Error()}
	}
	ctx := context.Background()
	if _, err := s.Load(ctx, "state"); err != nil {
		problems = append(problems, fmt.Sprintf("the state: %v", err))
	}
	for rec, err := range s.Events(ctx, "events", savepoint.EventRange{}) {
		if err != nil {
			problems = append(problems, fmt.Sprintf("event %q: %v", names[max(1, rec.Seq)-1], err))
		}
	}
	return problems
}

// store writes the data of the golden file old directly to e, as version v of the kind would have
// stored it. It creates two machines: "state" with the state, and "events" with the named events.
func store(e engine.Engine, kind string, v savepoint.Version, old *golden, names []string) error {
	packed := uint64(v.Major)<<32 | uint64(v.Minor)<<16 | uint64(v.Patch)
	write := func(id string, base uint64, events []engine.Event) engine.Write {
		key := string(append([]byte{byte(len(kind))}, kind+id...))
		snap := record.Snapshot{Kind: kind, ID: id, Seq: base, Version: packed, Pinned: true, State: old.State.Bytes}
		head := record.Head{Version: packed, Base: base, Snapshot: base}
		for _, ev := range events {
			head.Digest = head.Digest.Next(ev.Bytes)
		}
		return engine.Write{Machine: key, Kind: 1, Schema: packed, Seq: max(1, base, uint64(len(events))), Events: events,
			Snapshots: []engine.Snapshot{{Seq: base, Bytes: snap.Append(nil, key)}}, Head: head.Append(nil, key)}
	}
	var events []engine.Event
	for _, name := range names {
		env := record.Envelope{Version: packed, Name: name, Payload: old.Events[name].Bytes}
		events = append(events, engine.Event{Bytes: env.Append(nil), Terms: engine.Terms{Name: name}})
	}
	steps := []engine.Step{{Writes: []engine.Write{write("state", 1, nil)}}, {Writes: []engine.Write{write("events", 0, events)}}}
	out := make([]engine.Result, len(steps))
	if err := e.Commit(context.Background(), steps, out); err != nil {
		return err
	}
	for _, r := range out {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}
