//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// A roomHost is a server with one room.
type roomHost[T any] struct {
	T       *testing.T // not embedded, or its methods would be compiled for each room type
	room    *T
	path    string
	store   *keep.Store[T]
	log     *warnings
	reloads chan func(*T) error
}

// hostAt saves room in the file at path, or loads it from there if it is nil.
func hostAt[T any](t *testing.T, path string, room *T, k keep.Kind[T]) *roomHost[T] {
	h := &roomHost[T]{T: t, room: room, path: path, log: newWarnings(), reloads: make(chan func(*T) error, 1)}
	k.Name, k.Repaired = "room", keepLatest(h.reloads)
	h.store = register(t, open(t, path, &savepoint.Options{Admin: true, Logger: slog.New(h.log)}), k)
	if room == nil {
		h.room = load(t, h.store, "r")
	} else {
		h.save()
	}
	return h
}

func hostOf[T any](t *testing.T, room *T) *roomHost[T] {
	return hostAt(t, tempFile(t), room, keep.Kind[T]{})
}

func (h *roomHost[T]) save()          { save(h.T, h.store, "r", h.room) }
func (h *roomHost[T]) logged() string { return h.log.take(h.store.Machines().DB()) }

func (h *roomHost[T]) repaired() string {
	select {
	case reload := <-h.reloads:
		require.NoError(h.T, reload(h.room))
	case <-long.Hung(h.T):
		h.T.Fatal("Kind.Repaired was not called")
	}
	return h.logged()
}

// set, redact and undo return what the reload has logged.
func (h *roomHost[T]) set(assignments ...string) string {
	command(h.T, slices.Concat([]string{"set", h.path, "r"}, assignments, []string{"-yes", "-force"})...)
	return h.repaired()
}

func (h *roomHost[T]) redact(fn func(*T)) string {
	require.NoError(h.T, h.store.Redact(h.T.Context(), "r", func(r *T, _ *savepoint.Meta) error { fn(r); return nil }))
	return h.repaired()
}

func (h *roomHost[T]) undo() string {
	must(h.store.Revert(h.T.Context(), "r", h.room, savepoint.BeforeLast()))
	return h.logged()
}

type entrant struct {
	Name  string
	Score int
}

type place struct {
	Name string
	Hand []int
	conn chan int
}

type wallet struct {
	Name  string
	Coins int
}

func TestRepaired_ASecondErasedPlayerStays(t *testing.T) {
	type room struct {
		Players []*entrant
		Seats   []place
		Pair    [2]place
	}
	seats := func() []place { return []place{{"ann", []int{1}, make(chan int)}, {"bob", []int{2}, make(chan int)}} }
	h := hostOf(t, &room{[]*entrant{{"ann", 1}, {"bob", 2}}, seats(), [2]place(seats())})
	bob := h.room.Players[1]
	for i := range 2 {
		assert.Empty(t, h.redact(func(r *room) { r.Players[i].Name, r.Seats[i].Name, r.Pair[i].Name = "erased", "erased", "erased" }))
	}
	assert.Same(t, bob, h.room.Players[1])
	assert.Equal(t, "erased", bob.Name)
	assert.NotNil(t, h.room.Seats[1].conn, "slice")
	assert.NotNil(t, h.room.Pair[1].conn, "array")
}

func TestRepaired_AReorderInsideANamedTable(t *testing.T) {
	type table struct {
		ID      string
		Players []*entrant
	}
	type room struct {
		Table *table
		Turn  int
	}
	h := hostOf(t, &room{Table: &table{"t1", []*entrant{{"ann", 1}, {"bob", 2}}}})
	slices.Reverse(h.room.Table.Players)
	h.set("Turn=1")
	assert.Equal(t, "bob", h.room.Table.Players[h.room.Turn].Name)
}

func TestRepaired_AReorderOfFieldsOrSeats(t *testing.T) {
	t.Run("fields", func(t *testing.T) {
		type room struct {
			White, Black *entrant
			WhiteClock   int
		}
		h := hostOf(t, &room{White: &entrant{Name: "ann"}, Black: &entrant{Name: "bob"}})
		h.room.White, h.room.Black = h.room.Black, h.room.White
		h.set("WhiteClock=60")
		assert.Equal(t, "ann", h.room.White.Name)
	})
	t.Run("seats that point to players", func(t *testing.T) {
		type seat struct{ Who *entrant }
		type room struct {
			Seats []seat
			Chips []int
		}
		h := hostOf(t, &room{[]seat{{&entrant{Name: "ann"}}, {&entrant{Name: "bob"}}}, []int{0, 0}})
		slices.Reverse(h.room.Seats)
		h.set("Chips[0]=60")
		assert.Equal(t, "ann", h.room.Seats[0].Who.Name)
	})
}

func TestRepaired_SetKeepsAnAccount(t *testing.T) {
	type room struct {
		Owner  *wallet
		Round  int
		Rate   float64
		Small  float32
		Ends   time.Time
		Turn   time.Duration
		Bans   map[string]int
		ByID   map[int]int
		Seats  []*place
		Values []place
		Plain  []*entrant
		Leader *entrant
		Any    any
		Bytes  []byte
		List   []int
	}
	for _, a := range []string{"Round=2", "Rate=2", "Rate=0.1", "Small=0.1", "Ends=2030-01-05T18:00:00+01:00", "Turn=45s", "Bans[a]=1", "Bans[z]=1", `Bans={"z":1,"a":2}`,
		"ByID[-1]=1", "ByID[300]=1", "Leader=null", "Any=2", "Any=2.5", "Any=text", "Bytes[0]=7", "List=[]", "List=null", "List=[1,2,3]",
		`Plain[1]={"Name":"cy","Score":0}`, `Plain[1]={"Name":"cy"}`, `Values[0]={"Name":"cy","Hand":[1]}`, `Seats[0]={"Name":"cy","Hand":[1]}`, `Seats[1]={"Name":"cy","Hand":[1]}`, "Seats[0]=null"} {
		t.Run(a, func(t *testing.T) {
			long.Sample(t, a == "Rate=0.1" || a == "Leader=null" || a == "List=[]")
			ann := &entrant{Name: "ann"}
			h := hostOf(t, &room{Owner: &wallet{"own", 10}, Bans: map[string]int{"m": 1}, ByID: map[int]int{5: 1}, Seats: []*place{{Name: "s"}, nil},
				Values: []place{{Name: "v"}}, Plain: []*entrant{ann, {Name: "bob"}}, Leader: ann, Any: 1, Bytes: []byte{1}, List: []int{1}})
			account := h.room.Owner
			account.Coins = 510
			assert.Empty(t, h.set(a))
			assert.Equal(t, 510, account.Coins)
		})
	}
}

// storedBy returns the path of a closed file in which an earlier release has saved each state.
func storedBy[T any](t *testing.T, room *T, moves ...func(*T)) string {
	path := tempFile(t)
	db := open(t, path, nil)
	s := register(t, db, keep.Kind[T]{Name: "room"})
	save(t, s, "r", room)
	for _, move := range moves {
		move(room)
		save(t, s, "r", room)
	}
	require.NoError(t, db.Close())
	return path
}

func TestRepaired_SetKeepsAnAccountAcrossANewField(t *testing.T) {
	var path string
	{
		type room struct {
			Owner *wallet
			Round int
		}
		path = storedBy(t, &room{Owner: &wallet{"own", 10}})
	}
	type room struct {
		Owner        *wallet
		Round, Added int
	}
	h := hostAt(t, path, nil, keep.Kind[room]{})
	account := h.room.Owner
	account.Coins = 510
	assert.Empty(t, h.set("Round=2"))
	assert.Equal(t, 510, account.Coins)
}

func TestReload_NoWarningAfterAPlayerGainsALock(t *testing.T) {
	stored := func(t *testing.T) string {
		type room struct {
			Players []*entrant
			Round   int
		}
		return storedBy(t, &room{Players: []*entrant{{"ann", 1}}}, func(r *room) { r.Round++ })
	}
	type player struct {
		mu    sync.Mutex
		Name  string
		Score int
	}
	type room struct {
		Players []*player
		Round   int
	}
	t.Run("set", func(t *testing.T) { assert.Empty(t, hostAt(t, stored(t), nil, keep.Kind[room]{}).set("Round=5")) })
	t.Run("undo", func(t *testing.T) { assert.Empty(t, hostAt(t, stored(t), nil, keep.Kind[room]{}).undo()) })
}

func TestRepaired_RedactKeepsAChangeWithoutText(t *testing.T) {
	type purchase struct{ Price int }
	type account struct {
		Coins  int
		Bought []purchase
	}
	type room struct {
		Owner *account
		Guest string
	}
	h := hostOf(t, &room{&account{Coins: 10}, "bob"})
	a := h.room.Owner
	a.Coins, a.Bought = 5, []purchase{{5}}
	assert.Empty(t, h.redact(func(r *room) { r.Guest = "erased" }))
	assert.Equal(t, 5, a.Coins)
}

func TestRepaired_RedactedTextDoesNotReturn(t *testing.T) {
	type room struct {
		Guest, Winner string
		King          int
	}
	for _, text := range []string{"King", "1990-01-02T00:00:00+01:00"} {
		t.Run(text, func(t *testing.T) {
			h := hostOf(t, &room{Guest: text})
			h.room.Winner = h.room.Guest
			h.redact(func(r *room) { r.Guest, r.Winner = "erased", "" })
			h.save()
			assert.NotEqual(t, text, load(t, h.store, "r").Winner)
		})
	}
}

func TestRepaired_LinkedPlayers(t *testing.T) {
	type player struct {
		Name  string
		Coins int
		Next  *player
	}
	type room struct{ First, Other *player }
	h := hostOf(t, &room{&player{Name: "ann", Next: &player{Name: "bob"}}, &player{Name: "cy", Next: &player{Name: "di"}}})
	di := h.room.Other.Next
	di.Coins = 510
	assert.NotContains(t, h.set("First.Next.Coins=7"), "$objects")
	assert.Equal(t, 510, di.Coins)
}

func TestRepaired_SetLeavesAnAccountsSyncMap(t *testing.T) {
	type account struct {
		Name   string
		Badges sync.Map
	}
	type room struct {
		Owner *account
		Round int
	}
	a := &account{Name: "own"}
	for i := range 200 {
		a.Badges.Store(i, true)
	}
	h := hostOf(t, &room{Owner: a})
	var stop, missed atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !stop.Load() {
			if _, ok := a.Badges.Load(199); !ok {
				missed.Store(true)
			}
		}
	})
	for i := 0; i < long.Pick(5, 40) && !missed.Load(); i++ {
		assert.Empty(t, h.set("Round="+string(rune('1'+i%2))))
	}
	stop.Store(true)
	wg.Wait()
	assert.False(t, missed.Load(), "set Round has emptied the account's map for a moment")
}

func TestRevert_KeepsAPointerIntoASlice(t *testing.T) {
	type room struct{ Players []entrant }
	for name, move := range map[string]func(*room){
		"the last one leaves":  func(r *room) { r.Players = r.Players[:2] },
		"a free seat is taken": func(r *room) { r.Players[2].Name = "cy" },
	} {
		t.Run(name, func(t *testing.T) {
			h := hostOf(t, &room{[]entrant{{"ann", 1}, {"bob", 2}, {}}})
			ann := &h.room.Players[0]
			move(h.room)
			h.save()
			assert.Empty(t, h.undo())
			assert.Same(t, ann, &h.room.Players[0])
		})
	}
}

func TestRevert_DuplicateNamesInASliceAreReported(t *testing.T) {
	type room struct{ Players []entrant }
	h := hostOf(t, &room{[]entrant{{"ann", 1}, {"guest", 2}, {"guest", 3}}})
	h.room.Players[1].Score++
	h.save()
	assert.Equal(t, "type=keep_test.entrant", h.undo(), "all pointers into the slice are lost")
}

func TestRevert_ASeatIsNotItsCard(t *testing.T) {
	type card struct{ Name string }
	t.Run("pointers", func(t *testing.T) {
		type player struct {
			Seat int
			Role card
		}
		type room struct{ Players []*player }
		h := hostOf(t, &room{[]*player{{0, card{"wolf"}}, {1, card{"seer"}}}})
		first, second := h.room.Players[0], h.room.Players[1]
		first.Role, second.Role = second.Role, first.Role
		h.save()
		h.undo()
		assert.Zero(t, first.Seat, "the pointer leads to the other player")
	})
	t.Run("values", func(t *testing.T) {
		type seat struct {
			Role card
			Hand []int
			conn chan int
		}
		type room struct{ Seats []seat }
		h := hostOf(t, &room{[]seat{{card{"wolf"}, []int{1}, make(chan int)}, {card{"seer"}, []int{2}, make(chan int)}}})
		s := h.room.Seats
		first := s[0].conn
		s[0].Role, s[1].Role = s[1].Role, s[0].Role
		h.save()
		h.undo()
		assert.True(t, first != h.room.Seats[1].conn, "the connection has the other player's hand")
	})
}

func TestReload_ASeatWithAPointerToAHand(t *testing.T) {
	type hand struct {
		mu    sync.Mutex
		Cards []int
	}
	type seat struct {
		Hand *hand
		conn chan int
	}
	type room struct{ Seats []seat }
	h := hostOf(t, &room{[]seat{{&hand{Cards: []int{1}}, make(chan int)}, {&hand{Cards: []int{2}}, make(chan int)}}})
	newcomer := make(chan int)
	h.room.Seats[0].conn, h.room.Seats[0].Hand.Cards = newcomer, []int{9}
	must(h.store.Reload(t.Context(), "r", h.room))
	assert.True(t, newcomer != h.room.Seats[0].conn, "the newcomer has the earlier player's hand")
}

func TestRepaired_MaintenanceBetweenSaveAndRepair(t *testing.T) {
	type room struct {
		Owner   *wallet
		Players []*entrant
		Round   int
	}
	for _, when := range []string{"before set", "after set"} {
		t.Run(when, func(t *testing.T) {
			h := hostOf(t, &room{Owner: &wallet{"own", 10}, Players: []*entrant{{"ann", 1}}})
			h.room.Round++
			h.save()
			ann := h.room.Players[0]
			h.room.Owner.Coins = 510
			compact := func() {
				must(h.store.Machines().Snapshot(t.Context(), "r"))
				must(h.store.Machines().Compact(t.Context(), "r", savepoint.Latest()))
			}
			if when == "before set" {
				compact()
			}
			command(t, "set", h.path, "r", "Players[0].Name=anne", "-yes", "-force")
			if when == "after set" {
				compact()
			}
			assert.Empty(t, h.repaired())
			assert.Same(t, ann, h.room.Players[0])
		})
	}
}

func TestRevert_APlayerWithoutNamesBesideANamedOne(t *testing.T) {
	type player struct{ Name, Color string }
	type room struct{ Players []player }
	h := hostOf(t, &room{[]player{{"ann", "white"}, {"", "red"}, {"", "blue"}}})
	slices.Reverse(h.room.Players[1:])
	h.save()
	blue := &h.room.Players[1]
	h.undo()
	assert.Equal(t, "blue", blue.Color, "the pointer leads to the other player")
}

type stalker struct {
	Score int
	Foe   *stalker
	Seen  sync.Map
}

func TestRevert_ASyncMapWhoseKeyIsReplaced(t *testing.T) {
	savepoint.RegisterType("stalker", new(stalker))
	type room struct{ First *stalker }
	first := &stalker{Foe: new(stalker)}
	first.Foe.Seen.Store(first, true)
	h := hostOf(t, &room{first})
	first.Score++
	h.save()
	h.undo()
	first = h.room.First
	keys := maps.Collect(first.Foe.Seen.Range)
	assert.Len(t, keys, 1)
	assert.NotNil(t, keys[first])
}

func TestRepaired_RedactedTextDoesNotReturnInAnyShape(t *testing.T) {
	type room struct {
		Guest   string
		Keys    map[string]int
		Any     any
		Bytes   []byte
		Array   [3]byte
		List    []string
		Pointer *string
		Synced  sync.Map
		Account *wallet
		Boxed   any
	}
	name, account := "bob", &wallet{Name: "bob"}
	for shape, copyName := range map[string]func(*room){
		"key":            func(r *room) { r.Keys = map[string]int{name: 1} },
		"interface":      func(r *room) { r.Any = name },
		"bytes":          func(r *room) { r.Bytes = []byte(name) },
		"array":          func(r *room) { r.Array = [3]byte([]byte(name)) },
		"list":           func(r *room) { r.List = []string{name} },
		"pointer":        func(r *room) { r.Pointer = new(name) },
		"sync.Map":       func(r *room) { r.Synced.Store(name, 1) },
		"external":       func(r *room) { r.Account = account },
		"boxed external": func(r *room) { r.Boxed = account },
	} {
		t.Run(shape, func(t *testing.T) {
			h := hostAt(t, tempFile(t), &room{Guest: name}, keep.Kind[room]{External: map[string]any{name: account}})
			copyName(h.room)
			assert.Contains(t, h.redact(func(r *room) { r.Guest = "erased" }), "fields=", "the copy is not taken back")
		})
	}
}

func TestRevert_APlayerWithoutNamesInASliceIsReported(t *testing.T) {
	type room struct{ Players []entrant }
	h := hostOf(t, &room{[]entrant{{"ann", 1}, {"", 2}}})
	h.room.Players[1].Score++
	h.save()
	assert.Equal(t, "type=keep_test.entrant", h.undo(), "all pointers into the slice are lost")
}
