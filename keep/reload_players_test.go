//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// After any undo or redo of moves, each player has the same pointer and the same channel.
func TestRevert_KeepsEachPlayer(t *testing.T) {
	h := newParlorHost(t, savepoint.Options{})
	players := func() (map[string]*visitor, map[string]chan string) {
		pointers, outs := map[string]*visitor{}, map[string]chan string{}
		visitors, regulars := h.players()
		for _, v := range visitors {
			pointers[v.name] = v
		}
		for _, r := range regulars {
			outs[r.name] = r.out
		}
		return pointers, outs
	}
	for seed := range long.Seeds(t, long.N(t, 4, 300)) {
		h.start(seed)
		pointers, outs := players()
		saves := []uint64{h.save().Seq}
		for step := range 8 {
			for range 1 + h.IntN(3) {
				h.move()
			}
			saves = append(saves, h.save().Seq)
			if h.IntN(3) == 0 {
				h.move()
			}
			seq := saves[h.IntN(len(saves))]
			must(h.store.Revert(t.Context(), "c", h.parlor, savepoint.AtSeq(seq)))
			require.Equal(t, must(h.store.At(t.Context(), "c", savepoint.AtSeq(seq))).Value.String(), h.parlor.String())
			now, nowOuts := players()
			for name, v := range pointers {
				require.Same(t, v, now[name], "seed %d, step %d, %s", seed, step, name)
			}
			require.Equal(t, outs, nowOuts, "seed %d, step %d", seed, step)
		}
	}
}

type roomOf[P any] struct {
	round   int
	players []*P
}

type contestant struct {
	name  string
	coins int
}

func TestRevert_DuplicateNames(t *testing.T) {
	log := newWarnings()
	db := open(t, savepoint.Memory, &savepoint.Options{Logger: slog.New(log)})
	s := register(t, db, keep.Kind[roomOf[contestant]]{Name: "room"})
	r := &roomOf[contestant]{players: []*contestant{{name: "guest"}, {name: "guest"}, {name: "ann"}}}
	save(t, s, "r", r)
	undo := func(change func()) (before []*contestant) {
		before = slices.Clone(r.players)
		change()
		save(t, s, "r", r)
		must(s.Revert(t.Context(), "r", r, savepoint.BeforeLast()))
		return before
	}

	before := undo(func() { r.players[2].coins++ })
	assert.True(t, slices.Equal(before, r.players))
	assert.Empty(t, log.take(db), "no pointer was lost")

	for _, want := range []string{"type=keep_test.contestant", ""} { // It is logged once for a room.
		before = undo(func() { r.players[0].coins++ })
		assert.NotSame(t, before[0], r.players[0])
		assert.Equal(t, 1, before[0].coins)
		assert.True(t, slices.Equal(before[1:], r.players[1:]))
		assert.Equal(t, want, log.take(db))
	}
}

func TestRepaired_ARenamedPlayerStays(t *testing.T) {
	for _, assignments := range [][]string{{"=p100", "=p100"}, nil} {
		h := newParlorHost(t, savepoint.Options{})
		h.start(0)
		before, values := h.held()
		for _, list := range []string{"pointers", "slice", "array"} {
			visitors, regulars := h.players()
			names := assignments
			if names == nil && list == "pointers" { // The two exchange their names.
				names = []string{"=" + visitors["pointers[1]"].name, "=" + visitors["pointers[0]"].name}
			} else if names == nil {
				names = []string{"=" + regulars[list+"[1]"].name, "=" + regulars[list+"[0]"].name}
			}
			h.set(list+"[0].name"+names[0], list+"[1].name"+names[1])
			assert.Empty(t, h.repaired())
		}
		after, _ := h.held()
		assert.Equal(t, before, after, len(values))
	}
}

// acrossRelease stores two contestants, loads them as P, and checks that each keeps its pointer.
func acrossRelease[P any](t *testing.T, play, erase func(*P)) {
	for name, change := range map[string]func(t *testing.T, s *keep.Store[roomOf[P]], r *roomOf[P], path string){
		"Reload": func(_ *testing.T, _ *keep.Store[roomOf[P]], r *roomOf[P], _ string) { play(r.players[0]) },
		"Redact": func(t *testing.T, s *keep.Store[roomOf[P]], _ *roomOf[P], _ string) {
			require.NoError(t, s.Redact(t.Context(), "r", func(r *roomOf[P], _ *savepoint.Meta) error { erase(r.players[0]); return nil }))
		},
		"set": func(t *testing.T, _ *keep.Store[roomOf[P]], _ *roomOf[P], path string) {
			command(t, "set", path, "r", "players[0].name=cy", "-yes")
		},
		"Revert": func(t *testing.T, s *keep.Store[roomOf[P]], r *roomOf[P], _ string) {
			play(r.players[0])
			save(t, s, "r", r)
			must(s.Revert(t.Context(), "r", r, savepoint.AtSeq(1)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := tempFile(t)
			db := open(t, path, nil)
			save(t, register(t, db, keep.Kind[roomOf[contestant]]{Name: "room"}), "r", &roomOf[contestant]{players: []*contestant{{name: "ann"}, {name: "bob"}}})
			require.NoError(t, db.Close())
			s := register(t, open(t, path, &savepoint.Options{Admin: true}),
				keep.Kind[roomOf[P]]{Name: "room", Version: savepoint.V(1, 1, 0), Repaired: func(string, func(*roomOf[P]) error) {}})
			r := load(t, s, "r")
			before := slices.Clone(r.players)
			change(t, s, r, path)
			must(s.Reload(t.Context(), "r", r))
			assert.True(t, slices.Equal(before, r.players))
			assert.Equal(t, load(t, s, "r"), r)
			save(t, s, "r", r)
			must(s.Reload(t.Context(), "r", r))
			assert.True(t, slices.Equal(before, r.players))
		})
	}
}

func TestReload_AcrossANewField(t *testing.T) {
	t.Run("a number", func(t *testing.T) {
		type player struct {
			name        string
			coins, gems int
		}
		acrossRelease(t, func(p *player) { p.gems++ }, func(p *player) { p.name = "" })
	})
	t.Run("a name", func(t *testing.T) {
		type player struct {
			name, token string
			coins       int
		}
		acrossRelease(t, func(p *player) { p.token = "secret" }, func(p *player) { p.name = "" })
	})
	t.Run("a channel", func(t *testing.T) {
		type player struct {
			name  string
			coins int
			out   chan string
		}
		acrossRelease(t, func(p *player) { p.coins++ }, func(p *player) { p.name = "" })
	})
}

// Bob takes Ann's seat and is dealt a hand. When that is taken back, he must not see hers.
func TestReload_ASeatWithoutNamesRevealsNoHand(t *testing.T) {
	type card struct{ rank int }
	type purse struct{ coins int }
	type seat struct {
		color string
		cards []card
		tiles map[int]bool
		purse *purse
		out   chan string
	}
	type game struct {
		list  []seat
		named map[string]seat
		array [2]seat
	}
	sit := func(color string) seat {
		return seat{color, []card{{1}}, map[int]bool{1: true}, new(purse), make(chan string)}
	}
	for name, deal := range map[string]func(*seat){
		"a slice":   func(s *seat) { s.cards[0].rank++ },
		"a map":     func(s *seat) { s.tiles[2] = true },
		"a pointer": func(s *seat) { s.purse.coins++ },
	} {
		t.Run(name, func(t *testing.T) {
			s := inMemory(t, keep.Kind[game]{})
			g := &game{[]seat{sit("white"), sit("black")}, map[string]seat{"a": sit("white"), "b": sit("black")}, [2]seat{sit("white"), sit("black")}}
			save(t, s, "g", g)
			others, taken := []chan string{g.list[1].out, g.named["b"].out, g.array[1].out}, g.named["a"]
			for _, seat := range []*seat{&g.list[0], &taken, &g.array[0]} {
				seat.out = make(chan string)
				deal(seat)
			}
			g.named["a"] = taken
			must(s.Reload(t.Context(), "g", g))
			assert.Equal(t, []chan string{nil, nil, nil}, []chan string{g.list[0].out, g.named["a"].out, g.array[0].out})
			assert.Equal(t, others, []chan string{g.list[1].out, g.named["b"].out, g.array[1].out})
		})
	}
}

func TestRevert_ASeatInAFieldKeepsANewConnection(t *testing.T) {
	type game struct{ white, black regular }
	s, g := inMemory(t, keep.Kind[game]{}), &game{regular{name: "ann"}, regular{name: "bob"}}
	save(t, s, "g", g)
	out := make(chan string)
	g.white.score, g.white.out = 1, out // She has rejoined.
	g.black.name, g.black.out = "cy", make(chan string)
	save(t, s, "g", g)
	must(s.Revert(t.Context(), "g", g, savepoint.BeforeLast()))
	assert.Equal(t, &game{regular{name: "ann", out: out}, regular{name: "bob"}}, g)
}
