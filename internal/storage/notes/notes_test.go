package notes

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

// failing is an Engine that cannot read or compare a note until it has been replaced.
type failing struct {
	Engine
	err error
}

func (f *failing) Note(ctx context.Context, name string) ([]byte, error) {
	if f.err != nil {
		return nil, f.err
	}
	return f.Engine.Note(ctx, name)
}

func (f *failing) SetNote(ctx context.Context, name string, value []byte) error {
	f.err = nil
	return f.Engine.SetNote(ctx, name, value)
}

func listNote(e Encoding, p Policy) Note[[]int] {
	return Note[[]int]{Spec{What: "the list", Encoding: e, IfCorrupt: p, Effect: "it is empty"}, "list"}
}

func add(n int) func(*[]int) error {
	return func(list *[]int) error {
		*list = append(*list, n)
		return nil
	}
}

func TestNote_Encodings(t *testing.T) {
	for e, want := range map[Encoding]string{Msgpack: "\x92\x01\x02", JSON: "[1,2]"} {
		ctx, s, n := t.Context(), Store{Engine: memory.New()}, listNote(e, Fail).Of("/a")
		require.NoError(t, n.Write(ctx, s, []int{1}))
		require.NoError(t, n.Update(ctx, s, add(2)))
		stored, err := s.Engine.Note(ctx, "list/a")
		require.NoError(t, err)
		assert.Equal(t, want, string(stored))

		require.NoError(t, n.Write(ctx, s, []int{}))
		stored, err = s.Engine.Note(ctx, "list/a")
		require.NoError(t, err)
		assert.Nil(t, stored, "an empty list removes the note")
	}
}

func TestNote_Corrupt(t *testing.T) {
	for policy, logged := range map[Policy]int{Fail: 0, Ignore: 0, Warn: 2, Discard: 1} {
		for name, unreadable := range map[string]error{"undecodable": nil, "checksum": engine.ErrDamaged} {
			t.Run(string(policy)+"/"+name, func(t *testing.T) {
				var log strings.Builder
				ctx, e, n := t.Context(), memory.New(), listNote(Msgpack, policy)
				require.NoError(t, e.SetNote(ctx, "list", []byte("\x92\x01\xc1")))
				s := Store{&failing{e, unreadable}, slog.New(slog.NewTextHandler(&log, nil))}

				list, exists, readErr := n.Lookup(ctx, s)
				assert.Equal(t, policy == Ignore || policy == Warn, exists)
				assert.Empty(t, list)
				updateErr := n.Update(ctx, s, add(7))
				list, err := n.Read(ctx, s)
				assert.Equal(t, logged, strings.Count(log.String(), "it is empty"))
				if policy == Fail {
					assert.True(t, IsCorrupt(readErr) && IsCorrupt(updateErr) && IsCorrupt(err))
					return
				}
				require.NoError(t, errors.Join(readErr, updateErr, err))
				assert.Equal(t, []int{7}, list)
			})
		}
	}
}

func TestNote_OutageIsNotCorruption(t *testing.T) {
	for _, policy := range []Policy{Fail, Ignore, Warn, Discard} {
		s := Store{Engine: &failing{memory.New(), engine.ErrUnavailable}}
		assert.ErrorIs(t, listNote(Msgpack, policy).Update(t.Context(), s, add(1)), engine.ErrUnavailable)
	}
}

func TestNote_Update_StartsAgainAfterAConflict(t *testing.T) {
	ctx, s, n := t.Context(), Store{Engine: memory.New()}, listNote(Msgpack, Fail)
	var once sync.Once
	require.NoError(t, n.Update(ctx, s, func(list *[]int) error {
		once.Do(func() { require.NoError(t, n.Update(ctx, s, add(1))) })
		return add(2)(list)
	}))
	list, err := n.Read(ctx, s)
	require.NoError(t, err)
	assert.Equal(t, []int{1, 2}, list)
}

func TestNote_Update_StoresOnlyChanges(t *testing.T) {
	ctx, s, n := t.Context(), Store{Engine: memory.New()}, Note[struct{ N int }]{Spec{IfCorrupt: Fail}, "count"}
	require.NoError(t, n.Update(ctx, s, func(*struct{ N int }) error { return nil }))
	refused := errors.New("refused")
	require.Equal(t, refused, n.Update(ctx, s, func(c *struct{ N int }) error {
		c.N++
		return refused
	}))
	stored, err := s.Engine.Note(ctx, "count")
	require.NoError(t, err)
	assert.Nil(t, stored)
}

func TestBetweenCommits_WaitsForCheckpointsWithoutTheLock(t *testing.T) {
	var commits sync.Mutex
	waits := 0
	e := BetweenCommits{Engine: memory.New(), Commits: &commits, MayWait: func() error { return nil }, Checkpoint: func() func() {
		assert.False(t, commits.TryLock())
		return func() {
			require.True(t, commits.TryLock())
			commits.Unlock()
			waits++
		}
	}}
	require.NoError(t, e.SetNote(t.Context(), "a", []byte("b")))
	assert.Equal(t, 3, waits, "checkpoints that never end do not starve the note")
	assert.True(t, commits.TryLock())
}

// Engines tell an empty note from a missing one. If Swap did not, its callers would retry forever.
func TestNote_Swap_ReplacesAnEmptyNote(t *testing.T) {
	ctx, s, n := t.Context(), Store{Engine: memory.New()}, Note[[]byte]{Spec{Encoding: Raw, IfCorrupt: Fail}, "lease"}
	require.NoError(t, s.Engine.SetNote(ctx, "lease", []byte{}))
	old, err := n.Read(ctx, s)
	require.NoError(t, err)
	swapped, err := n.Swap(ctx, s, old, []byte("mine"))
	require.NoError(t, err)
	assert.True(t, swapped)
}
