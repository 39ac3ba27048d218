package dbtest

import (
	"fmt"
	"iter"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// AssertError checks that err matches sentinel, unless that is nil, and that its message contains
// all the words, which cover what is wrong, where, and what to do.
func AssertError(t testing.TB, err, sentinel error, words ...string) {
	t.Helper()
	if !assert.Error(t, err) {
		return
	}
	if sentinel != nil {
		assert.ErrorIs(t, err, sentinel)
	}
	for _, w := range words {
		assert.ErrorContains(t, err, w)
	}
}

// Succeeds returns a function that checks the results of a call and returns the first:
//
//	head := dbtest.Succeeds[savepoint.Head](t)(s.Append(...))
func Succeeds[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		require.NoError(t, err)
		return v
	}
}

// Must is like Succeeds for a call whose first result does not matter:
//
//	dbtest.Must(t)(s.Append(...))
func Must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
}

// Verified checks that Verify finds nothing.
func Verified[S any](t *testing.T, s *savepoint.Store[S], id string) {
	t.Helper()
	rep, err := s.Verify(t.Context(), id)
	require.NoError(t, err)
	require.True(t, rep.OK(), "%v", rep.Divergences)
}

// OnlyError returns the error that a sequence yields with its only item. If there are several
// items, it returns an error that says so.
func OnlyError[T any](seq iter.Seq2[T, error]) (last error) {
	n := 0
	for _, err := range seq {
		if n++; n > 1 {
			return fmt.Errorf("%d items", n)
		}
		last = err
	}
	return last
}

// FirstError returns the first error of a sequence, or nil.
func FirstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}
