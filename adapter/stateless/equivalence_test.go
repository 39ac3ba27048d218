package stateless_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var errAction = errors.New("the action fails")

// configure sets up a machine that uses every feature of the library: substates, an initial
// transition, reentries (including of a superstate), ignored triggers, internal and dynamic
// transitions, guards, and actions that fail or fire triggers.
func configure(m machine, n *notes) {
	m.Configure("A").OnEntry(n.action("enter A")).OnExit(n.action("exit A")).
		Permit("go", "B").Permit("in", "C").Ignore("ignored").PermitReentry("again").
		Permit("chain", "chained").Permit("bad", "failing").
		Permit("refused", "B", func(context.Context, ...any) bool { return false })
	m.Configure("B").OnEntry(n.action("enter B")).OnExit(n.action("exit B")).
		InitialTransition("B1").PermitReentry("again").Permit("go", "A").InternalTransition("inner", n.action("inner")).
		PermitDynamic("dynamic", func(_ context.Context, args ...any) (lib.State, error) { return args[0], nil })
	m.Configure("B1").SubstateOf("B").OnEntry(n.action("enter B1")).OnExit(n.action("exit B1")).
		Permit("in", "B2").Permit("up", "B")
	m.Configure("B2").SubstateOf("B").OnEntry(n.action("enter B2")).OnExit(n.action("exit B2")).Permit("chain", "chained")
	m.Configure("C").OnEntryFrom("in", n.action("enter C by in")).Permit("go", "B2").PermitReentry("again")
	m.Configure("chained").Permit("on", "A").Permit("go", "C").OnEntry(func(ctx context.Context, _ ...any) error {
		n.add("enter chained")
		err := m.FireCtx(ctx, "on")
		n.add(fmt.Sprint("fired on: ", err))
		return err
	})
	m.Configure("failing").Permit("go", "A").OnEntry(func(context.Context, ...any) error { return errAction })
}

// TestMachine_DoesWhatTheLibraryDoes fires the same random triggers at a stored machine and at a
// plain one from the library. Both must run the same actions, return the same errors and reach the
// same states.
func TestMachine_DoesWhatTheLibraryDoes(t *testing.T) {
	triggers := []string{"go", "in", "ignored", "again", "chain", "bad", "refused", "inner", "dynamic", "up", "on", "unknown"}
	for _, mode := range []lib.FiringMode{lib.FiringQueued, lib.FiringImmediate} {
		t.Run(fmt.Sprint("mode ", mode), func(t *testing.T) {
			seed := long.Seed(t)
			r := rand.New(rand.NewPCG(seed, 0))
			s := inMemory(t)
			var got, want notes
			ours, theirs := s.MachineWithMode("c-1", mode), lib.NewStateMachineWithMode("A", mode)
			configure(ours, &got)
			configure(theirs, &want)
			for i := range 3000 {
				if i%100 == 99 { // as after a restart
					ours = s.MachineWithMode("c-1", mode)
					configure(ours, &got)
				}
				trigger := triggers[r.IntN(len(triggers))]
				to := []string{"A", "B1", "C"}[r.IntN(3)]
				before, wantErr := theirs.MustState(), theirs.Fire(trigger, to)
				err := ours.Fire(trigger, to)
				require.Equal(t, fmt.Sprint(wantErr), fmt.Sprint(err), "%s in %s", trigger, before)
				require.Equal(t, want.take(), got.take(), "%s in %s", trigger, before)
				require.Equal(t, theirs.MustState(), ours.MustState(), "%s in %s", trigger, before)
			}
			assert.NotEmpty(t, stored(t, s, "c-1"))
		})
	}
}
