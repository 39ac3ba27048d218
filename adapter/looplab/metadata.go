package looplab

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/liap-tui/savepoint"
)

// metadata returns the metadata to store, or nil if there is none. The caller must hold mu.
func (f *FSM) metadata() (map[string]any, error) {
	var now map[string]any
	for key := range f.keys {
		value, ok := f.Metadata(key)
		if !ok {
			continue
		}
		switch value.(type) {
		case string, bool, int64, float64:
		default:
			return nil, fmt.Errorf("metadata %q has type %T, which would be loaded as a different type: use a string, bool, int64 or float64", key, value)
		}
		if now == nil {
			now = map[string]any{}
		}
		now[key] = value
	}
	return now, nil
}

// note stores the metadata if it has changed. It returns err, the result of an event, combined with
// any error from that write.
func (f *FSM) note(ctx context.Context, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, noting := f.metadata()
	if noting == nil && !maps.Equal(now, f.stored.Metadata) {
		noting = f.save(ctx, f.stored.State, State{f.stored.State, now}, Noted{now})
	}
	switch {
	case noting == nil:
		return err
	case err == nil:
		return fmt.Errorf("store the metadata of %s %q, after its transition: %w", f.store.Kind(), f.id, noting)
	}
	return errors.Join(err, noting)
}

// save stores ev, an event that takes the machine from the state from to the state next. The caller
// must hold mu.
func (f *FSM) save(ctx context.Context, from string, next State, ev savepoint.Event[State]) error {
	err := f.store.save(ctx, f.id, from, ev)
	if err == nil {
		f.stored = next
	}
	return err
}
