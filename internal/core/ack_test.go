package core

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// TestAck_Waits checks that every way of waiting for an Ack returns its result, whether the wait
// starts before or after the result is known. This includes Acks that share the result.
func TestAck_Waits(t *testing.T) {
	failed := errors.New("not stored")
	waits := map[string]func(t *testing.T, a *Ack) error{
		"Err": func(_ *testing.T, a *Ack) error { return a.Err() },
		"Wait": func(t *testing.T, a *Ack) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			_, err := a.Wait(ctx)
			return err
		},
		"Done": func(_ *testing.T, a *Ack) error { <-a.Done(); return a.Err() },
	}
	for name, wait := range waits {
		for _, want := range []error{nil, failed} {
			synctest.Test(t, func(t *testing.T) {
				a := NewAck(OpGo, time.Now())
				returned := make(chan error, 100)
				all := []*Ack{a, a.follow(savepoint.Head{Seq: 7}), a.repeat(), a, a.follow(savepoint.Head{})}
				for _, one := range all {
					go func() { returned <- wait(t, one) }()
				}
				synctest.Wait()
				require.Empty(t, returned, "%s returned before the result was known", name)
				assert.False(t, a.Resolved())
				a.resolve(want)
				for range all {
					require.ErrorIs(t, <-returned, want, name)
				}
				for _, one := range all {
					require.ErrorIs(t, wait(t, one), want, "%s after the result was known", name)
				}
				assert.Nil(t, NewAck(OpGo, time.Now()).done.Load(), "a channel that was never requested")
			})
		}
	}
}

// TestAck_DoneWhileItResolves calls Done while the Ack is being resolved. The channel must always
// end up closed.
func TestAck_DoneWhileItResolves(t *testing.T) {
	for range 2000 {
		a := NewAck(OpGo, time.Now())
		asked := make(chan struct{})
		for range 2 {
			go func() { <-a.Done(); asked <- struct{}{} }()
		}
		a.resolve(nil)
		<-asked
		<-asked
	}
}
