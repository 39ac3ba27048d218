package looplab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"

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

// sameValue reports whether two metadata values are equal. NaN equals itself. A value that was
// written through the Store may be a slice or a map, for which == would panic.
func sameValue(a, b any) bool { return reflect.DeepEqual(a, b) || (isNaN(a) && isNaN(b)) }

func isNaN(v any) bool {
	f, ok := v.(float64)
	return ok && math.IsNaN(f)
}

// note stores the metadata if it has changed. It returns err, the result of an event, combined with
// any error from that write.
func (f *FSM) note(ctx context.Context, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, noting := f.metadata()
	if noting == nil && !maps.EqualFunc(now, f.stored.Metadata, sameValue) {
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
	err := f.store.save(ctx, f.id, State{from, f.stored.Metadata}, ev)
	if err == nil {
		f.stored = next
	}
	return err
}
