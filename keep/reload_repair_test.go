//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// warnings is a slog.Handler that collects what reloads have logged.
type warnings struct {
	slog.Handler
	mu       sync.Mutex
	lines    []string
	caughtUp chan struct{}
}

func newWarnings() *warnings {
	return &warnings{Handler: slog.DiscardHandler, caughtUp: make(chan struct{})}
}

func (*warnings) Enabled(context.Context, slog.Level) bool { return true }

func (w *warnings) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "catch up" {
		w.caughtUp <- struct{}{}
	}
	if strings.Contains(r.Message, "taken back") || strings.Contains(r.Message, "same names") {
		w.mu.Lock()
		defer w.mu.Unlock()
		r.Attrs(func(a slog.Attr) bool {
			if a.Key != "kind" && a.Key != "id" {
				w.lines = append(w.lines, a.String())
			}
			return true
		})
	}
	return nil
}

// take returns the details of the warnings since its last call.
func (w *warnings) take(db *savepoint.DB) string {
	bridge.Of(db).Logger().Warn("catch up") // The log is written in the background, in order.
	<-w.caughtUp
	w.mu.Lock()
	defer w.mu.Unlock()
	text := strings.Join(w.lines, " ")
	w.lines = nil
	return text
}

// keepLatest returns a Kind.Repaired that leaves its reload in c.
func keepLatest[T any](c chan func(*T) error) func(string, func(*T) error) {
	return func(_ string, reload func(*T) error) {
		select {
		case c <- reload:
		default:
		}
	}
}

// repaired calls the reload of Kind.Repaired, and returns what it has logged.
func (h *parlorHost) repaired() string {
	require.NoError(h.T, (<-h.reloads)(h.parlor))
	return h.log.take(h.store.Machines().DB())
}

// Whatever has changed in memory, a repair either leaves all of it, or takes all of it back and
// says so. It leaves the changes of accounts that it does not touch. The server's pointers remain.
func TestRepaired_WritesOnlyItsOwnChanges(t *testing.T) {
	h, outcomes := newParlorHost(t, savepoint.Options{}), map[string]int{}
	for seed := range long.Seeds(t, long.N(t, 4, 300)) {
		h.start(seed)
		for step := range 8 {
			if h.move(); h.IntN(4) == 0 {
				h.save()
				h.parlor = load(t, h.store, "c")
				h.connect()
			} else {
				h.save()
			}
			before, values := h.held()
			var unsaved []func(*parlor)
			var done []string
			moved, changed := false, map[string]bool{}
			for range 1 + h.IntN(2) { // A second repair may follow before the next save.
				if i := h.IntN(3); h.IntN(3) > 0 {
					purchase := func(c *parlor) { c.members[i].coins += 100 }
					purchase(h.parlor)
					unsaved, changed[fmt.Sprintf("members[%d]", i)] = append(unsaved, purchase), true
				}
				if h.IntN(3) == 0 {
					unsaved, moved = append(unsaved, h.move()), true
				}
				correction, redacts := h.correction(), h.IntN(4) == 0
				if redacts {
					name := h.name()
					require.NoError(t, h.store.Redact(t.Context(), "c", func(c *parlor, _ *savepoint.Meta) error { c.members[2].name = name; return nil }))
					correction = "members[2].name"
				} else {
					h.set(correction, "byName[k2].mood="+h.name())
				}
				done = append(done, correction)
				where := fmt.Sprintf("seed %d, step %d, %q, %d values", seed, step, done, len(values))

				logged, want := h.repaired(), load(t, h.store, "c")
				unit, _, _ := strings.Cut(correction, ".")
				if !moved && !changed[unit] {
					require.Empty(t, logged, where)
				}
				if outcomes[fmt.Sprint(len(unsaved) > 0, logged == "")]++; logged != "" {
					unsaved, moved = nil, false
					clear(changed)
				}
				for _, change := range unsaved {
					change(want)
				}
				require.Equal(t, want.String(), h.parlor.String(), where)
			}
			if h.IntN(2) == 0 { // It takes back what the repair has left, in place.
				h.reload()
			} else if h.save(); moved {
				continue
			}
			after, _ := h.held()
			require.Equal(t, before, after, "seed %d, step %d, %q", seed, step, done)
			require.Equal(t, "{[5 6 7] [[8] [9]]}", fmt.Sprint(h.shared))
		}
	}
	if !long.Repeats() {
		assert.Positive(t, outcomes["true true"], "no unsaved change has stayed")
		assert.Positive(t, outcomes["true false"], "no unsaved change was taken back")
	}
}

// String returns the stored values of the parlor.
func (c *parlor) String() string {
	lines := []string{fmt.Sprint(c.scores, c.counts, c.rules.limits, c.prices, c.tariffs)}
	visitors, regulars := c.players()
	for path, v := range visitors {
		lines = append(lines, fmt.Sprintln(path, v.name, v.mood, v.score, v.ready, v.hand, c.points[v]))
	}
	for path, r := range regulars {
		lines = append(lines, fmt.Sprintln(path, r.name, r.mood, r.score, r.ready, r.hand))
	}
	for i := range 3 {
		lines = append(lines, fmt.Sprintln(i, c.nameless[i].score, *c.members[i]))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// An arcade points to accounts, which the rest of the server changes.
type arcade struct {
	mu     sync.Mutex
	round  int
	users  []*user
	seated []user
	colors map[string]*user
	scores []int
	chat   []string
}

type user struct {
	name   string
	coins  int
	visits atomic.Int64
	seen   time.Time
	items  []trophy
}

type trophy struct{ name string }

// An arcadeHost is a server with one arcade.
type arcadeHost struct {
	*testing.T
	*arcade
	store   *keep.Store[arcade]
	log     *warnings
	reloads chan func(*arcade) error
	full    atomic.Bool
}

func newArcadeHost(t *testing.T) *arcadeHost {
	h := &arcadeHost{T: t, log: newWarnings(), reloads: make(chan func(*arcade) error, 1)}
	eng := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
		if h.full.Load() {
			return engine.ErrNothingStored
		}
		return c.Run()
	}})
	db := open(t, "arcades", &savepoint.Options{Engine: eng, Logger: slog.New(h.log)})
	h.store = register(t, db, keep.Kind[arcade]{Name: "arcade", Repaired: keepLatest(h.reloads)})
	h.arcade = &arcade{users: []*user{{name: "ann", items: []trophy{{"cup"}, {"medal"}}}, {name: "bob"}, {name: "cy"}}, seated: []user{{name: "di"}, {name: "ed"}},
		colors: map[string]*user{"white": {name: "fi"}, "black": {name: "gil"}}, scores: []int{0, 0, 0}, chat: []string{"hello"}}
	h.save()
	return h
}

func (h *arcadeHost) save() { save(h.T, h.store, "a", h.arcade) }

// set assigns a number below 128.
func (h *arcadeHost) set(path string, n byte) {
	must(bridge.Of(h.store.Machines().DB()).Repair(h.Context(), repair.Request{Op: repair.Set, Kind: "arcade", ID: "a",
		Assignments: []edit.Assignment{{Path: path, Value: []byte{n}}}}))
}

func (h *arcadeHost) redactBob() {
	require.NoError(h.T, h.store.Redact(h.Context(), "a", func(a *arcade, _ *savepoint.Meta) error { a.users[1].name = "erased"; return nil }))
}

// repaired calls the reload of Kind.Repaired, and returns what it has logged.
func (h *arcadeHost) repaired() string {
	require.NoError(h.T, (<-h.reloads)(h.arcade))
	return h.log.take(h.store.Machines().DB())
}

func TestRepaired_LeavesAnAccount(t *testing.T) {
	for name, repair := range map[string]func(h *arcadeHost){
		"another field":   func(h *arcadeHost) { h.set("round", 2) },
		"another element": func(h *arcadeHost) { h.set("users[1].coins", 2) },
		"a redaction":     (*arcadeHost).redactBob,
	} {
		t.Run(name, func(t *testing.T) {
			h := newArcadeHost(t)
			ann, bob, now := h.users[0], h.users[1], time.Date(2030, 1, 2, 3, 4, 5, 0, time.FixedZone("here", 3600))
			ann.coins, ann.seen = 510, now
			ann.items = ann.items[1:]
			repair(h)
			assert.Empty(t, h.repaired())
			assert.Equal(t, []any{510, now, 1}, []any{ann.coins, ann.seen, len(ann.items)})
			assert.True(t, h.users[0] == ann && h.users[1] == bob)
			assert.True(t, h.round == 2 || bob.coins == 2 || bob.name == "erased")
			h.save()
			assert.Equal(t, 510, load(t, h.store, "a").users[0].coins)
		})
	}
}

// The last move of a deleted game is stored after a new game has taken its ID.
func TestRepaired_AfterThePredecessorsLastMove(t *testing.T) {
	h := newArcadeHost(t)
	old, sent := h.arcade, make(chan struct{})
	var mu sync.Mutex
	mu.Lock()
	old.round++
	h.store.Send("a", old, &mu, func() { close(sent) })
	require.NoError(t, h.store.Delete(t.Context(), "a", old))
	ann := &user{name: "ann"}
	h.arcade = &arcade{users: []*user{ann}}
	h.save()
	mu.Unlock()
	<-sent

	ann.coins = 510
	h.set("round", 2)
	assert.Empty(t, h.repaired())
	assert.Equal(t, 2, h.round)
	assert.Same(t, ann, h.users[0])
	assert.Equal(t, 510, ann.coins)
}

func TestRepaired_TakesBackWhatCannotStay(t *testing.T) {
	fails := func(h *arcadeHost, save func() error) {
		h.full.Store(true)
		require.Error(h.T, save())
		h.full.Store(false)
	}
	round := func(h *arcadeHost) { h.set("round", 2) }
	for name, c := range map[string]struct {
		before, repair func(h *arcadeHost)
		fields         string
	}{
		"the same field":   {func(h *arcadeHost) { h.round++ }, round, "round users"},
		"the same element": {func(*arcadeHost) {}, func(h *arcadeHost) { h.set("users[0].visits", 1) }, "users"},
		"the same map":     {func(h *arcadeHost) { h.colors["white"].coins++ }, func(h *arcadeHost) { h.set("colors[black].coins", 1) }, "colors users"},
		"a longer list":    {func(h *arcadeHost) { h.scores = append(h.scores, 1) }, func(h *arcadeHost) { h.set("scores[0]", 1) }, "scores users"},
		"pointers move":    {func(h *arcadeHost) { h.users[1], h.users[2] = h.users[2], h.users[1] }, round, "users"},
		"values move":      {func(h *arcadeHost) { h.seated = h.seated[1:] }, round, "seated users"},
		"colors change": {func(h *arcadeHost) {
			h.colors["white"], h.colors["black"] = h.colors["black"], h.colors["white"]
		}, round, "colors users"},
		"new text":        {func(h *arcadeHost) { h.chat = append(h.chat, "bob wins") }, (*arcadeHost).redactBob, "chat users"},
		"the name":        {func(h *arcadeHost) { h.chat[0] = "bob" }, (*arcadeHost).redactBob, "chat users"},
		"the name as key": {func(h *arcadeHost) { h.colors["bob"] = nil }, (*arcadeHost).redactBob, "colors users"},
		"a message waits": {func(h *arcadeHost) {
			h.store.Send("a", h.arcade, nil, func() { h.Error("a move was shown, but not stored") })
		}, round, "users"},
		"Save has failed": {func(h *arcadeHost) {
			fails(h, func() error { _, err := h.store.Save(h.Context(), "a", h.arcade); return err })
		}, round, "users"},
		"Go has failed": {func(h *arcadeHost) {
			fails(h, func() error { return h.store.Go(h.Context(), "a", h.arcade).Err() })
		}, round, "users"},
		"Save was refused": {func(*arcadeHost) {}, func(h *arcadeHost) {
			round(h)
			_, err := h.store.Save(h.Context(), "a", h.arcade)
			require.ErrorIs(h.T, err, keep.ErrStale)
		}, "users"},
		"another copy": {func(*arcadeHost) {}, func(h *arcadeHost) {
			other := load(h.T, h.store, "a")
			other.round++
			save(h.T, h.store, "a", other)
		}, "users"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newArcadeHost(t)
			ann := h.users[0]
			ann.coins = 510
			c.before(h)
			c.repair(h)
			assert.Equal(t, "fields=["+c.fields+"]", h.repaired())
			assert.Same(t, ann, h.users[0])
			assert.Zero(t, ann.coins)
			seq := must(h.store.Load(t.Context(), "a")).Seq
			assert.Equal(t, seq, save(t, h.store, "a", h.arcade).Seq)
		})
	}
}

// A failed save counts only until the next save or reload, even if that has nothing to store.
func TestRepaired_AfterAFailureHasPassed(t *testing.T) {
	for name, recovery := range map[string]func(h *arcadeHost){
		"Save":           (*arcadeHost).save,
		"unchanged Save": func(h *arcadeHost) { h.round--; h.save() },
		"Reload":         func(h *arcadeHost) { must(h.store.Reload(h.Context(), "a", h.arcade)) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newArcadeHost(t)
			h.round++
			h.full.Store(true)
			require.Error(t, h.store.Go(t.Context(), "a", h.arcade).Err())
			h.full.Store(false)
			recovery(h)
			h.users[0].coins = 510
			h.set("scores[0]", 2)
			assert.Empty(t, h.repaired())
			assert.Equal(t, 510, h.users[0].coins)
		})
	}
}

func TestReload_TakesBackWhatARepairLeaves(t *testing.T) {
	h := newArcadeHost(t)
	h.users[0].coins = 510
	h.set("round", 2)
	must(h.store.Reload(t.Context(), "a", h.arcade))
	assert.Equal(t, []int{2, 0}, []int{h.round, h.users[0].coins})
	assert.Empty(t, h.log.take(h.store.Machines().DB()), "the caller has asked for it")
}

// An atomic field can change at any moment of a repair, without the room's lock.
func TestRepaired_LosesNoAtomicChange(t *testing.T) {
	h := newArcadeHost(t)
	ann := h.users[0]
	var stop atomic.Bool
	var wg sync.WaitGroup
	visits := int64(0)
	wg.Go(func() {
		for ; !stop.Load(); visits++ {
			ann.visits.Add(1)
		}
	})
	for n := range byte(20) {
		h.set("round", n+1)
		assert.Empty(t, h.repaired())
	}
	stop.Store(true)
	wg.Wait()
	assert.Equal(t, visits, ann.visits.Load())
}

func TestRevert_LogsWhatItTakesBack(t *testing.T) {
	h := newArcadeHost(t)
	for _, want := range []string{"", "fields=[colors]"} {
		h.round++
		h.save()
		if want != "" {
			h.colors["white"].coins = 510
		}
		must(h.store.Revert(t.Context(), "a", h.arcade, savepoint.BeforeLast()))
		assert.Equal(t, want, h.log.take(h.store.Machines().DB()))
		assert.Zero(t, h.colors["white"].coins)
	}
}
