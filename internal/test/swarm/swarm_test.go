package swarm

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestSwarm runs the swarm on files and on the memory engine.
func TestSwarm(t *testing.T) {
	quick := 4
	if long.Race() {
		quick = 6
	}
	Run(t, Config{Quick: quick, Cover: 100})
}

// TestFeatures_Table checks the assumptions about the tables of features and operations.
func TestFeatures_Table(t *testing.T) {
	var earlier []string
	for _, f := range features {
		assert.NotContains(t, earlier, f.name)
		assert.Positive(t, f.percent, f.name)
		assert.Subset(t, earlier, f.needs, "%s must come after what it needs", f.name)
		earlier = append(earlier, f.name)
	}
	for _, o := range operations {
		if o.feature != "" {
			assert.Contains(t, earlier, o.feature, "operation %s", o.name)
		}
	}
}

func TestDrawFeatures_WithAndWithout(t *testing.T) {
	for seed := range uint64(100) {
		on := drawFeatures(seed, false, []string{"takeback", "salvage"}, []string{"encryption"})
		assert.Subset(t, on.sorted(), []string{"takeback", "rollback", "migrate", "salvage"})
		for _, name := range []string{"encryption", "hideids", "memory", "shared"} {
			assert.False(t, on[name], "seed %d has %s", seed, name)
		}
		assert.True(t, drawFeatures(seed, true, []string{"live"}, nil)["live"], "seed %d on an external engine", seed)
	}
}

// One operation, such as a check of everything, can take longer than the limit.
func TestAwait_SlowIsNotHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w world
		done := make(chan *failure, 1)
		go func() {
			for range 10 {
				w.log("a step")
				time.Sleep(50 * time.Second)
			}
			done <- nil
		}()
		require.Nil(t, w.await(done, time.Minute))

		hung := w.await(done, time.Minute)
		require.NotNil(t, hung)
		assert.Equal(t, "the run hangs", hung.Kind)
	})
}

func TestCoverage_Missing(t *testing.T) {
	var c coverage
	c.add(featureSet{"undo": true, "fork": true})
	c.add(featureSet{"undo": true, "kill": true})

	missing := c.missingFeatures(false)
	assert.Contains(t, missing, "redact")
	assert.NotContains(t, missing, "fork")
	assert.NotContains(t, missing, "shared", "it needs an external engine")

	pairs, possible := c.missingPairs(false)
	assert.Len(t, pairs, possible-2)
	assert.Contains(t, pairs, "fork+kill")
	assert.NotContains(t, pairs, "memory+kill", "they cannot meet")
}

// TestShrink_FindsTheCause shrinks a failure that needs one feature and two operations. Without the
// second operation the plan fails in another way, which must not count.
func TestShrink_FindsTheCause(t *testing.T) {
	full := newPlan(1, drawFeatures(1, false, []string{"rollback"}, nil), 120)
	cause := []op{full.ops[17], full.ops[90]}
	play := func(p plan) outcome {
		o := outcome{plan: p}
		if p.on["rollback"] && slices.Contains(p.ops, cause[0]) {
			o.failure = &failure{Kind: "another failure"}
			if slices.Contains(p.ops, cause[1]) {
				o.failure = &failure{Kind: "the failure"}
			}
		}
		return o
	}
	got := shrink(play(full), time.Hour, play)
	assert.Equal(t, cause, got.plan.ops)
	assert.Equal(t, []string{"migrate", "rollback"}, got.plan.on.sorted())
}

// TestLinearize_KeptRedaction overlaps a Redact of a game of keep with a save by the redacted
// player. A compaction has removed the saved record, so only the redaction shows which came first.
func TestLinearize_KeptRedaction(t *testing.T) {
	for last, actor := range map[uint64]string{1: "dee", 2: ""} {
		w := newWorld(environment{}, newHandover(newSetup(1, featureSet{"keep": true, "hybrid": true}, "")))
		n, state := name{w.KeepKind, "a"}, newGame()
		save := func(gold int64) func() bool {
			return func() bool {
				d := w.draft(n)
				state.Gold = gold
				require.NoError(t, d.keep(state))
				w.Model[n] = d.finish("")
				w.Model[n].last().Actor = "dee"
				return true
			}
		}
		save(1)()
		red := w.planRedaction(n, "dee")
		red.last = last
		redact := (&burst{w: w}).redactCall(n, red)
		redact.start, redact.end = 2, 3
		calls := []*call{{start: 1, end: 4, effects: []func() bool{save(2)}}, redact}
		_, ok := w.linearize(calls, []name{n}, map[name]sighting{n: {seq: 2, state: &state}})
		require.True(t, ok)
		assert.Equal(t, actor, w.Model[n].record(2).Actor, "redacted up to record %d", last)
	}
}

// TestLinearize_PurgeBetweenTwoSaves overlaps two first saves of a game of keep with a purge. Either
// can remain, and the two possible records differ only in their state.
func TestLinearize_PurgeBetweenTwoSaves(t *testing.T) {
	for _, remains := range []int64{0, 1} {
		w := newWorld(environment{}, newHandover(newSetup(1, featureSet{"keep": true, "hybrid": true}, "")))
		n := name{w.KeepKind, "a"}
		at := func(stage int64) *game { return &game{Gold: 1, Core: core{Stage: stage}} }
		save := func(stage int64) *call {
			return &call{start: 1, end: 2, effects: []func() bool{func() bool {
				d := w.draft(n)
				err := d.keep(*at(stage))
				w.Model[n] = d.finish("")
				return err == nil && d.seq() == 1
			}}}
		}
		purge := &call{start: 1, end: 2, effects: []func() bool{func() bool {
			delete(w.Model, n)
			return true
		}}}
		_, ok := w.linearize([]*call{save(0), save(1), purge}, []name{n}, map[name]sighting{n: {seq: 1, state: at(remains)}})
		assert.True(t, ok, "stage %d remains", remains)
	}
}

// TestKeptRedaction_Tags redacts a game of keep whose base a concurrent compaction has moved.
// Redact removes only the snapshots after the base that it found.
func TestKeptRedaction_Tags(t *testing.T) {
	w := newWorld(environment{}, newHandover(newSetup(1, featureSet{"keep": true, "hybrid": true}, "")))
	n, state := name{w.KeepKind, "a"}, newGame()
	d := w.draft(n)
	for state.Gold = range int64(3) {
		require.NoError(t, d.keep(state))
	}
	d.Tagged = []uint64{2, 3}
	w.Model[n] = d.finish("")
	m, err := w.afterRedaction(n, &redaction{who: "dee", base: 2})
	require.NoError(t, err)
	assert.Equal(t, []uint64{2}, m.Tagged)
}

// TestNotes_KillAfterAnOverdueSave saves a game whose timer is due at once, and then fires. Wherever
// a kill ends the notes after the save has begun, they must allow for the timer's record.
func TestNotes_KillAfterAnOverdueSave(t *testing.T) {
	start := func() *world {
		return newWorld(environment{}, newHandover(newSetup(1, featureSet{"timers": true, "hybrid": true}, "")))
	}
	child, n, path := start(), name{0, "a"}, filepath.Join(t.TempDir(), "notes")
	var err error
	child.notes, err = os.Create(path)
	require.NoError(t, err)
	d := child.draft(n)
	d.addSaved(game{Core: core{Deadline: child.Clock}})
	child.commit(n, d.finish(""))
	require.NoError(t, child.notes.Close())

	notes, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NotEmpty(t, notes)
	var written []byte
	for line := range bytes.Lines(notes) {
		written = append(written, line...)
		possible, _, _ := start().readNotes(written)
		assert.True(t, slices.ContainsFunc(possible[n], func(m *machine) bool { return m.last().Timer }))
	}
}

// TestLinearize gives the search two appends with their results, and the final state.
func TestLinearize(t *testing.T) {
	type result struct {
		start, end int64
		seq        uint64
	}
	tests := []struct {
		name    string
		appends []result
		gold    int64
		want    bool
	}{
		{"one after the other", []result{{1, 2, 1}, {3, 4, 2}}, 3, true},
		{"the later one overtakes", []result{{1, 4, 2}, {2, 3, 1}}, 3, true},
		{"against real time", []result{{1, 2, 2}, {3, 4, 1}}, 3, false},
		{"the same seq twice", []result{{1, 4, 1}, {2, 3, 1}}, 3, false},
		{"a lost update", []result{{1, 4, 1}, {2, 3, 2}}, 2, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(environment{}, newHandover(newSetup(1, featureSet{}, "")))
			n, add := name{0, "a"}, move{Name: "add", N: 1}
			var calls []*call
			final := newGame()
			for i, r := range test.appends {
				effect := func() bool {
					d := w.draft(n)
					require.NoError(t, d.move(add))
					w.Model[n] = d.finish("")
					return d.seq() == r.seq
				}
				calls = append(calls, &call{start: r.start, end: r.end, effects: []func() bool{effect}})
				var err error
				final, err = final.after(add, uint64(i+1), w.Clock, false)
				require.NoError(t, err)
			}
			final.Gold = test.gold
			_, ok := w.linearize(calls, []name{n}, map[name]sighting{n: {seq: 2, state: &final}})
			assert.Equal(t, test.want, ok)
		})
	}
}

// TestLedger_BlankGame deletes a game of keep, and then converts it with a version that cannot read
// it. The blank state that this stores has no fields, so its records change no value.
func TestLedger_BlankGame(t *testing.T) {
	w := newWorld(environment{}, newHandover(newSetup(1, featureSet{"keep": true, "hybrid": true}, "")))
	n := name{w.KeepKind, "a"}
	w.Version = 3
	d := w.draft(n)
	require.NoError(t, d.keep(newGame()))
	require.True(t, d.takeBack(2))
	w.Version = 2
	d.migrateDown(1)
	w.Model[n] = d.finish("")
	require.True(t, w.Model[n].record(3).State.blank())

	var lines []ledgerLine
	require.NoError(t, json.Unmarshal([]byte(`[
		{"id": "a", "seq": 1, "changes": [{"path": "trail", "new": 0}]},
		{"id": "a", "seq": 2, "changes": [{"path": "trail", "old": 0}]}
	]`), &lines))
	assert.NotPanics(t, func() { w.sameLedger(n, w.ledgerFields(n.Kind)[0], everything, lines) })
}
