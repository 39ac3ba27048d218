package core

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// commitRig drives a committer without a database. It has an engine that returns the errors a test
// sets, machines with only the fields that the committer writes, and a log of the calls.
type commitRig struct {
	committer
	t        *testing.T
	machines map[string]*commitState
	names    map[*Ack]string
	log      []string // calls of the committer, in order

	refuse    map[string]error // by machine: the error with which the engine rejects its writes
	commitErr error            // the engine's error for an entire group
}

func newCommitRig(t *testing.T) *commitRig {
	r := &commitRig{t: t, machines: map[string]*commitState{}, names: map[*Ack]string{}, refuse: map[string]error{}}
	pos := uint64(0)
	r.env = commitEnv{
		commit: func(steps []engine.Step, results []engine.Result) error {
			assert.Len(t, results, len(steps))
			call := "commit"
			for i, s := range steps {
				call += " "
				for j, w := range s.Writes {
					if j > 0 {
						call += "+"
					}
					call += fmt.Sprint(w.Machine, w.Seq)
					if err := r.refuse[w.Machine]; err != nil {
						results[i] = engine.Result{Err: err}
					}
				}
				if results[i].Err == nil {
					for range s.Writes {
						pos++
						results[i].Pos = append(results[i].Pos, pos)
					}
				}
			}
			r.log = append(r.log, call)
			return r.commitErr
		},
		stopped:   func(cause error) { r.log = append(r.log, "stopped: "+cause.Error()) },
		committed: func(steps int, _ time.Duration) { r.log = append(r.log, fmt.Sprint("committed ", steps)) },
		stored: func(s *step, result *engine.Result) {
			assert.Len(t, result.Pos, len(s.writes))
			assert.False(t, s.ack.Resolved(), "a step is reported before its ack resolves")
		},
		resolving: func(a *Ack, err error, _ time.Time) {
			assert.False(t, a.Resolved(), "an ack is reported before it resolves")
			text := r.names[a]
			if err != nil {
				text += " failed"
			}
			r.log = append(r.log, text)
		},
		machineOf: SplitKey,
		notify: func(_ []engine.Step, stopped bool) {
			for a := range r.names {
				assert.True(t, a.Resolved(), "readers are woken when all are answered: %s is not", r.names[a])
			}
			r.log = append(r.log, fmt.Sprint("notify ", stopped))
		},
	}
	return r
}

func (r *commitRig) ack(name string) *Ack {
	a := NewAck(OpGo, time.Now())
	r.names[a] = name
	return a
}

func (r *commitRig) machine(name string) *commitState {
	m := r.machines[name]
	if m == nil {
		m = &commitState{}
		r.machines[name] = m
	}
	return m
}

// step creates a step that writes seq to each of the machines.
func (r *commitRig) step(name string, seq uint64, machines ...string) *step {
	s := &step{ack: r.ack(name)}
	s.ack.digest = record.Digest{1}
	for _, m := range machines {
		s.writes = append(s.writes, engine.Write{Machine: KeyOf("k", m), Expect: seq - 1, Seq: seq})
		s.parts = append(s.parts, part{r.machine(m), seq})
		r.machine(m).pending.Add(1)
	}
	return s
}

// run commits steps as one group and returns their acks.
func (r *commitRig) run(steps ...*step) (acks []*Ack) {
	for _, s := range steps {
		acks = append(acks, s.ack)
	}
	r.log = nil
	r.commitGroup(slices.Clone(steps), func() { r.log = append(r.log, "release") })
	for _, a := range acks {
		require.True(r.t, a.Resolved(), "%s is not answered", r.names[a])
	}
	for name, m := range r.machines {
		assert.Zero(r.t, m.pending.Load(), "machine %s has pending steps", name)
	}
	return acks
}

// key returns the log's name for a write to a machine.
func key(machine string, seq uint64) string { return fmt.Sprint(KeyOf("k", machine), seq) }

// TestCommitter_Order checks the order of a commit. The engine receives the steps in queue order,
// and the queue slots are released before the first result. Acks resolve in queue order, and the
// acks of earlier writes that a step makes durable resolve before the step's own. Readers are
// notified last.
func TestCommitter_Order(t *testing.T) {
	r := newCommitRig(t)
	second := r.step("two", 3, "a")
	second.acks = []*Ack{r.ack("old 1"), r.ack("old 2")}
	second.first = []engine.Write{{Machine: KeyOf("k", "a"), Expect: 1, Seq: 2}}
	acks := r.run(r.step("one", 1, "a"), second, r.step("three", 1, "b", "c"))
	require.Equal(t, []string{
		"commit " + key("a", 1) + " " + key("a", 2) + " " + key("a", 3) + " " + key("b", 1) + "+" + key("c", 1),
		"committed 3", "release", "one", "old 1", "old 2", "two", "three", "notify false"}, r.log)
	for i, pos := range []uint64{1, 3, 0} { // a step of several machines has no single position
		require.NoError(t, acks[i].Err())
		assert.Equal(t, pos, acks[i].Head().Pos)
	}
	for name, want := range map[string][2]uint64{"a": {3, 3}, "b": {1, 4}, "c": {1, 5}} {
		m := r.machines[name]
		assert.Equal(t, want, [2]uint64{m.durable.Load(), m.pos.Load()}, "seq and position of %s", name)
		assert.False(t, m.failed.Load() || m.doubt.Load())
	}
}

// TestCommitter_RefusedAlone checks that a step that the engine rejects fails with the engine's
// error, without affecting other steps or stopping the committer.
func TestCommitter_RefusedAlone(t *testing.T) {
	r := newCommitRig(t)
	r.refuse[KeyOf("k", "b")] = savepoint.ErrTooLarge
	acks := r.run(r.step("one", 1, "a"), r.step("two", 1, "b"), r.step("three", 1, "c"))
	require.NoError(t, acks[0].Err())
	require.ErrorIs(t, acks[1].Err(), savepoint.ErrTooLarge)
	require.NotErrorIs(t, acks[1].Err(), savepoint.ErrInDoubt)
	require.NoError(t, acks[2].Err())
	assert.Equal(t, []string{"one", "two failed", "three", "notify false"}, r.log[len(r.log)-4:])
	assert.True(t, r.machines["b"].failed.Load())
	assert.False(t, r.machines["b"].doubt.Load())
	assert.Zero(t, r.machines["b"].durable.Load())
	assert.EqualValues(t, 1, r.machines["b"].notStored.Load())
	assert.False(t, r.machines["a"].failed.Load() || r.machines["c"].failed.Load())
	require.NoError(t, r.run(r.step("four", 2, "a"))[0].Err(), "the committer continues")
}

// TestCommitter_RefusedFirst checks that a step fails if the engine rejects its migration, and that
// the following steps get their own results.
func TestCommitter_RefusedFirst(t *testing.T) {
	r := newCommitRig(t)
	r.refuse["migration"] = savepoint.ErrTooLarge
	one := r.step("one", 3, "a")
	one.first = []engine.Write{{Machine: "migration", Expect: 1, Seq: 2}}
	acks := r.run(one, r.step("two", 1, "b"))
	require.ErrorIs(t, acks[0].Err(), savepoint.ErrTooLarge)
	require.NoError(t, acks[1].Err())
	assert.EqualValues(t, 2, acks[1].Head().Pos, "the engine gave one to the refused step's own write")
}

// TestCommitter_AfterAFailedOne checks that a step fails with ErrAborted, which is safe to retry,
// if an earlier write to one of its machines has failed. Once the failure is known, such steps are
// not sent to the engine, and their other machines fail with them.
func TestCommitter_AfterAFailedOne(t *testing.T) {
	r := newCommitRig(t)
	r.refuse[KeyOf("k", "a")] = savepoint.ErrTooLarge
	acks := r.run(r.step("one", 1, "a"), r.step("two", 2, "a"))
	require.ErrorIs(t, acks[0].Err(), savepoint.ErrTooLarge)
	require.ErrorIs(t, acks[1].Err(), savepoint.ErrAborted, "in the same group")
	require.NotErrorIs(t, acks[1].Err(), savepoint.ErrTooLarge)

	clear(r.refuse)
	acks = r.run(r.step("three", 3, "a", "b"), r.step("four", 1, "b", "c"), r.step("five", 1, "d"))
	require.ErrorIs(t, acks[0].Err(), savepoint.ErrAborted, "in a later group")
	require.ErrorIs(t, acks[1].Err(), savepoint.ErrAborted, "another machine of a step that was aborted")
	require.NoError(t, acks[2].Err())
	require.Equal(t, "commit "+key("d", 1), r.log[0])
	for _, name := range []string{"a", "b", "c"} {
		assert.True(t, r.machines[name].failed.Load(), name)
		assert.False(t, r.machines[name].doubt.Load(), name)
	}

	acks = r.run(r.step("six", 4, "a"))
	require.ErrorIs(t, acks[0].Err(), savepoint.ErrAborted)
	require.Equal(t, []string{"release", "six failed", "notify false"}, r.log, "the engine is not asked for an empty group")
	r.machines["a"].failed.Store(false) // the machine was loaded again
	require.NoError(t, r.run(r.step("seven", 1, "a"))[0].Err())
}

// TestCommitter_Stops checks an engine error after which it is unknown what was stored. The group
// and everything queued after it are in doubt, each with the token of its own write, and the engine
// is never called again. A step that the engine rejected individually keeps its own error.
func TestCommitter_Stops(t *testing.T) {
	broken := errors.New("sync: input/output error")
	r := newCommitRig(t)
	r.commitErr = broken
	r.refuse[KeyOf("k", "b")] = savepoint.ErrTooLarge
	one := r.step("one", 1, "a")
	old := r.ack("old")
	one.acks = []*Ack{old}
	acks := r.run(one, r.step("two", 1, "b"), r.step("three", 2, "a"))
	require.Equal(t, []string{"committed 3", "stopped: " + broken.Error(), "release", "old failed", "one failed", "two failed", "three failed",
		"notify true"}, r.log[1:])
	require.ErrorIs(t, old.Err(), savepoint.ErrInDoubt)
	for i, seq := range map[int]uint64{0: 1, 2: 2} {
		var doubt *savepoint.InDoubtError
		require.ErrorAs(t, acks[i].Err(), &doubt)
		require.ErrorIs(t, acks[i].Err(), savepoint.ErrInDoubt)
		require.ErrorIs(t, acks[i].Err(), broken)
		machine, tokenSeq, _, err := ParseToken(doubt.Token)
		require.NoError(t, err)
		assert.Equal(t, key("a", seq), fmt.Sprint(machine, tokenSeq), "the token of the step's own write")
	}
	require.ErrorIs(t, acks[1].Err(), savepoint.ErrTooLarge)
	require.NotErrorIs(t, acks[1].Err(), savepoint.ErrInDoubt)
	assert.True(t, r.machines["a"].doubt.Load())
	assert.False(t, r.machines["b"].doubt.Load())
	assert.Zero(t, r.machines["a"].durable.Load())

	r.commitErr = nil
	clear(r.refuse)
	acks = r.run(r.step("four", 1, "c"), r.step("five", 1, "d", "e"))
	for _, a := range acks {
		require.ErrorIs(t, a.Err(), savepoint.ErrInDoubt)
		require.ErrorIs(t, a.Err(), broken)
	}
	require.Equal(t, []string{"release", "four failed", "five failed", "notify true"}, r.log)
	for _, name := range []string{"c", "d", "e"} {
		assert.True(t, r.machines[name].doubt.Load(), name)
	}
	require.ErrorIs(t, *r.stopped.Load(), broken)
}

// TestCommitter_NothingStored checks that an engine error that guarantees that nothing was stored
// fails the group, and that the committer continues with the next group.
func TestCommitter_NothingStored(t *testing.T) {
	r := newCommitRig(t)
	r.commitErr = fmt.Errorf("%w: %w", savepoint.ErrDiskFull, engine.ErrNothingStored)
	acks := r.run(r.step("one", 1, "a"), r.step("two", 1, "b"), r.step("three", 2, "a"))
	for _, a := range acks {
		require.ErrorIs(t, a.Err(), savepoint.ErrDiskFull)
		require.NotErrorIs(t, a.Err(), savepoint.ErrInDoubt)
	}
	require.Equal(t, "notify false", r.log[len(r.log)-1])
	require.Nil(t, r.stopped.Load())
	assert.True(t, r.machines["a"].failed.Load())
	assert.False(t, r.machines["a"].doubt.Load())
	r.commitErr = nil
	require.NoError(t, r.run(r.step("four", 1, "c"))[0].Err())

	r.commitErr = fmt.Errorf("%w: %w", engine.ErrNothingStored, engine.ErrStopped) // and the engine has stopped
	refused := r.run(r.step("five", 1, "d"))[0].Err()
	require.ErrorIs(t, refused, savepoint.ErrStopped)
	require.NotErrorIs(t, refused, savepoint.ErrInDoubt)
	require.NotNil(t, r.stopped.Load(), "health and hooks say so")
}

// TestCommitter_InDoubtAlone checks that an engine can leave one step in doubt and store the
// others.
func TestCommitter_InDoubtAlone(t *testing.T) {
	r := newCommitRig(t)
	r.refuse[KeyOf("k", "a")] = fmt.Errorf("%w: the network is gone", engine.ErrInDoubt)
	acks := r.run(r.step("one", 1, "a"), r.step("two", 1, "b"))
	var doubt *savepoint.InDoubtError
	require.ErrorAs(t, acks[0].Err(), &doubt)
	assert.Equal(t, token(KeyOf("k", "a"), 1, record.Digest{1}), doubt.Token)
	require.NoError(t, acks[1].Err())
	assert.True(t, r.machines["a"].doubt.Load())
	require.Nil(t, r.stopped.Load())
}

// TestCommitter_Conflict checks that a conflict in the engine becomes a *ConflictError for the
// machine. Its caller may retry on the fresh state, as may the callers of the later steps, which
// are aborted.
func TestCommitter_Conflict(t *testing.T) {
	r := newCommitRig(t)
	r.refuse[KeyOf("k", "a")] = &engine.Conflict{Machine: KeyOf("k", "a"), Want: 4, Have: 7}
	old := r.ack("old")
	one := r.step("one", 5, "a")
	one.acks = []*Ack{old}
	acks := r.run(one, r.step("two", 6, "a", "b"), r.step("four", 1, "c"))
	acks = append(acks, r.run(r.step("three", 3, "b"))...)
	var c *savepoint.ConflictError
	require.ErrorAs(t, acks[0].Err(), &c)
	assert.Equal(t, savepoint.ConflictError{Kind: "k", ID: "a", Want: 4, Have: 7}, *c)
	require.ErrorIs(t, old.Err(), savepoint.ErrConflict)
	assert.True(t, acks[0].again)
	for _, behind := range []*Ack{acks[1], acks[3]} {
		assert.True(t, behind.again)
		require.ErrorIs(t, behind.Err(), savepoint.ErrAborted)
	}
	require.NoError(t, acks[2].Err())
	assert.False(t, r.machines["a"].doubt.Load())

	r.refuse[KeyOf("k", "c")] = savepoint.ErrTooLarge
	acks = r.run(r.step("five", 2, "c"), r.step("six", 3, "c"))
	require.ErrorIs(t, acks[1].Err(), savepoint.ErrAborted)
	assert.False(t, acks[1].again, "the write before it was not refused for another process")
}
