package stateless

import (
	"context"
	"errors"
	"fmt"

	"github.com/qmuntal/stateless"
)

// Fire calls FireCtx with context.Background().
func (m *Machine) Fire(trigger stateless.Trigger, args ...any) error {
	return m.FireCtx(context.Background(), trigger, args...)
}

// FireCtx handles a trigger, like the FireCtx method of StateMachine. It runs the exit actions,
// stores the transition, and then runs the entry actions. When it returns nil, the transition is
// durable and all actions have run.
//
// If the write fails, the state is unchanged; the exit actions have run, but no entry action has.
// The transition is not stored, with one exception: after savepoint.ErrInDoubt, which means that
// the disk failed, it may or may not be stored. If an entry action fails, the transition is already
// stored and is not rolled back. If ctx is done before the transition is stored, the transition is
// rejected.
//
// Concurrent calls run one at a time. When an action calls FireCtx, that nested call queues its
// trigger and returns nil. The queued trigger is handled after the current transition, even if that
// transition fails. Any error from the queued trigger is joined to the error of the outer call.
// Only a panic drops queued triggers.
//
// If an action starts a goroutine that fires a trigger on the same Machine, and waits for that
// goroutine, the goroutine must pass the action's context to FireCtx. Otherwise the two deadlock.
func (m *Machine) FireCtx(ctx context.Context, trigger stateless.Trigger, args ...any) error {
	if done, err := m.fireInAction(ctx, trigger, args); done {
		return err
	}
	if err := m.turns.begin(ctx); err != nil {
		return fmt.Errorf("fire %v at %s %q: wait for earlier triggers on this machine to finish: %w", trigger, m.store.Kind(), m.id, err)
	}
	return m.turn(ctx, trigger, args)
}

// fireInAction deals with a trigger that an action fires while the machine is handling another
// trigger. It handles the trigger at once with FiringImmediate, and otherwise queues it. For any
// other trigger, it does nothing and done is false.
func (m *Machine) fireInAction(ctx context.Context, name stateless.Trigger, args []any) (done bool, err error) {
	if !m.turns.busy() || !inAction(ctx) {
		return false, nil
	}
	if m.immediate {
		return true, m.handle(ctx, name, args)
	}
	return m.turns.queue(trigger{ctx, name, args}), nil
}

// turn handles a trigger and any triggers that its actions queue, and then lets the next Fire call
// proceed. The caller must have called m.turns.begin.
func (m *Machine) turn(ctx context.Context, name stateless.Trigger, args []any) (err error) {
	defer m.turns.end()
	for next, more := (trigger{ctx, name, args}), true; more; next, more = m.turns.next() {
		switch failure := m.handle(next.ctx, next.name, next.args); {
		case err == nil:
			err = failure
		case failure != nil:
			err = errors.Join(err, failure)
		}
	}
	return err
}

// handle handles one trigger. inAction looks for handle on the call stack.
//
//go:noinline
func (m *Machine) handle(ctx context.Context, name stateless.Trigger, args []any) error {
	f := &firing{machine: m, trigger: name, outer: firingOf(ctx)}
	defer f.ended.Store(true)
	return m.StateMachine.FireCtx(context.WithValue(ctx, firingKey{}, f), name, args...)
}
