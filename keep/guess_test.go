//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"bufio"
	"math/big"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"unique"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// client looks like a connection. Of its implementations, robot is state and socket is not.
type client interface {
	play() int
	Close() error
}

type (
	robot  struct{ moves int }
	socket struct{ out chan string }
	// tangled is registered, but cannot be stored.
	tangled struct{ out *tabwriter.Writer }
)

func (r *robot) play() int    { r.moves++; return r.moves }
func (*robot) Close() error   { return nil }
func (*socket) play() int     { return 0 }
func (*socket) Close() error  { return nil }
func (*tangled) play() int    { return 0 }
func (*tangled) Close() error { return nil }

func init() {
	savepoint.RegisterType("robot", &robot{})
	savepoint.RegisterType("tangled", &tangled{})
}

type clients struct {
	rules, host client
	seats       []client
	viewers     []client
	byName      map[string]client
	set         map[client]bool
}

// lossy returns the reasons for which a database's health reports that values are lost.
func lossy(db *savepoint.DB) (texts []string) {
	for _, r := range db.Health().Reasons {
		if r.What == "lossy" {
			texts = append(texts, r.Text)
		}
	}
	return texts
}

func TestOptional_StoresOnlyRegisteredImplementations(t *testing.T) {
	bot, conn := &robot{3}, new(socket)
	got := roundTrip(t, keep.Kind[clients]{}, &clients{rules: bot, host: conn, seats: []client{conn, bot}, viewers: []client{conn},
		byName: map[string]client{"ann": conn, "bot": bot}, set: map[client]bool{conn: true, bot: true}})
	require.Equal(t, &robot{3}, got.rules)
	assert.Equal(t, &clients{rules: got.rules, seats: []client{nil, got.rules}, byName: map[string]client{"bot": got.rules}, set: map[client]bool{got.rules: true}}, got)
	assert.Same(t, got.rules, got.seats[1])
	assert.Same(t, got.rules, got.byName["bot"])
}

func TestOptional_ReloadKeepsConnections(t *testing.T) {
	s, conn := inMemory(t, keep.Kind[clients]{}), new(socket)
	g := &clients{rules: &robot{3}, host: conn, viewers: []client{conn}}
	save(t, s, "g", g)
	g.rules.play()
	g.seats = []client{&robot{}}
	must(s.Reload(t.Context(), "g", g))
	assert.Equal(t, &robot{3}, g.rules)
	assert.Nil(t, g.seats)
	assert.Same(t, conn, g.host)
	assert.Same(t, conn, g.viewers[0])
}

func TestOptional_RejectsARegisteredTypeThatCannotBeStored(t *testing.T) {
	s := inMemory(t, keep.Kind[clients]{})
	save(t, s, "g", &clients{host: new(socket)})
	_, err := s.Save(t.Context(), "h", &clients{host: new(tangled)})
	assert.ErrorIs(t, err, savepoint.ErrBadEvent)
	assert.ErrorContains(t, err, "tangled.out")
}

func TestTag_ForcesAField(t *testing.T) {
	type game struct {
		rules client `keep:"rules"`
	}
	k := keep.Kind[game]{}
	assert.Regexp(t, `^game.rules has a keep tag, but is skipped because it cannot be stored: .*tangled.out`, problems(t, open(t, savepoint.Memory, nil), k)[0])

	k.Skip = []string{"tangled.out"}
	assert.Equal(t, &robot{3}, roundTrip(t, k, &game{&robot{3}}).rules)
	_, err := inMemory(t, k).Save(t.Context(), "g", &game{new(socket)})
	assert.ErrorContains(t, err, "game.rules holds a *keep_test.socket, which is not registered")
}

func TestOnce_StaysDone(t *testing.T) {
	type game struct {
		paid, fresh sync.Once
		shared      [2]*sync.Once
		chips       int
	}
	s, g := inMemory(t, keep.Kind[game]{}), &game{}
	g.shared[0] = new(sync.Once)
	g.shared[1] = g.shared[0]
	pay := func(g *game, once *sync.Once) { once.Do(func() { g.chips += 100 }) }
	save(t, s, "g", g)
	pay(g, &g.paid)
	save(t, s, "g", g)

	got := load(t, s, "g")
	for _, once := range []*sync.Once{&got.paid, &got.fresh, got.shared[0], got.shared[1]} {
		pay(got, once)
	}
	assert.Equal(t, 300, got.chips)

	must(s.Revert(t.Context(), "g", g, savepoint.BeforeLast()))
	pay(g, &g.paid)
	assert.Equal(t, 100, g.chips, "the undone payment is made again")
}

type (
	lockedSeat struct {
		mu   *sync.Mutex
		wake *sync.Cond
		read sync.Locker
	}
	lockedHub  struct{ mu sync.Mutex }
	lockedRoom struct {
		sync.Mutex
		rw      sync.RWMutex
		own     *sync.Mutex
		seats   []*lockedSeat
		cells   []sync.Mutex
		byName  map[string]*sync.Mutex
		changed sync.Cond
		private *sync.Cond
		server  *sync.Mutex
		hidden  struct{ mu sync.Mutex } `keep:"-"`
		turn    int
	}
)

func newLockedRoom(hub *lockedHub) *lockedRoom {
	r := &lockedRoom{own: new(sync.Mutex), cells: make([]sync.Mutex, 3), private: sync.NewCond(new(sync.Mutex)), server: &hub.mu}
	r.changed.L = r
	r.seats = []*lockedSeat{{&r.Mutex, &r.changed, r.rw.RLocker()}, {r.own, sync.NewCond(r.own), &r.rw}, {mu: &r.cells[1]}, {mu: &r.hidden.mu}}
	r.byName = map[string]*sync.Mutex{"own": r.own}
	return r
}

func assertSharedLocks(t *testing.T, r *lockedRoom, hub *lockedHub) {
	t.Helper()
	require.Len(t, r.cells, 3)
	assert.Same(t, &r.Mutex, r.seats[0].mu)
	assert.Same(t, &r.changed, r.seats[0].wake)
	assert.Same(t, r.rw.RLocker(), r.seats[0].read)
	assert.Same(t, r.own, r.seats[1].mu)
	assert.Same(t, r.own, r.seats[1].wake.L)
	assert.Same(t, &r.rw, r.seats[1].read)
	assert.Same(t, &r.cells[1], r.seats[2].mu)
	assert.Nil(t, r.seats[2].wake)
	assert.NotNil(t, r.seats[3].mu)
	assert.Same(t, r.own, r.byName["own"])
	assert.Same(t, &hub.mu, r.server)
	assert.NotNil(t, r.private.L)
}

func TestLocks_AreSharedAgain(t *testing.T) {
	hub := new(lockedHub)
	r := roundTrip(t, keep.Kind[lockedRoom]{External: map[string]any{"hub": hub}}, newLockedRoom(hub))
	assertSharedLocks(t, r, hub)
	assert.Same(t, &r.Mutex, r.changed.L)

	r.Lock()
	go func() {
		r.seats[0].mu.Lock()
		defer r.Unlock()
		r.turn++
		r.seats[0].wake.Signal()
	}()
	for r.turn == 0 {
		r.changed.Wait()
	}
	r.Unlock()
}

func TestLocks_StayLockedInReload(t *testing.T) {
	hub := new(lockedHub)
	s := inMemory(t, keep.Kind[lockedRoom]{External: map[string]any{"hub": hub}})
	save(t, s, "g", newLockedRoom(hub))
	r := newLockedRoom(hub) // Its locks have other IDs than the stored ones.
	own, cells, private := r.own, r.cells, r.private
	r.own.Lock()
	r.cells[1].Lock()
	r.seats = nil
	must(s.Reload(t.Context(), "g", r))
	assertSharedLocks(t, r, hub)
	assert.Same(t, own, r.own)
	assert.Same(t, &cells[0], &r.cells[0])
	assert.Same(t, private, r.private)
	assert.False(t, r.own.TryLock() || r.cells[1].TryLock())
}

// The mutex of a Cond may be the server's, which only Attach knows.
func TestLocks_AttachMaySetACond(t *testing.T) {
	var global sync.Mutex
	k := keep.Kind[lockedRoom]{Attach: func(_ string, r *lockedRoom) {
		assert.NotNil(t, r.changed.L)
		if r.private == nil {
			r.private = sync.NewCond(&global)
		}
	}}
	r := newLockedRoom(new(lockedHub))
	r.private = sync.NewCond(&global)
	s := inMemory(t, k)
	save(t, s, "g", r)
	assert.Same(t, &global, load(t, s, "g").private.L)
}

func TestLocks_FieldIsRenamedOrRemoved(t *testing.T) {
	type first struct {
		mu   sync.Mutex
		lock *sync.Mutex
	}
	type renamed struct {
		guard sync.Mutex
		lock  *sync.Mutex
	}
	type removed struct{ lock *sync.Mutex }
	path := tempFile(t)
	db, g := open(t, path, nil), new(first)
	g.lock = &g.mu
	save(t, register(t, db, keep.Kind[first]{Name: "g"}), "g", g)
	require.NoError(t, db.Close())

	db = open(t, path, nil)
	got := load(t, register(t, db, keep.Kind[renamed]{Name: "g"}), "g")
	assert.Same(t, &got.guard, got.lock)
	require.NoError(t, db.Close())

	db = open(t, path, nil)
	assert.NotNil(t, load(t, register(t, db, keep.Kind[removed]{Name: "g"}), "g").lock)
	assert.Contains(t, strings.Join(lossy(db), ""), "the field lock does not share its lock after a load")
}

type doubtful struct {
	words *bufio.Scanner
	pot   *big.Float
}

func doubtfulKind() keep.Kind[doubtful] {
	return keep.Kind[doubtful]{Name: "game", Packages: []string{"bufio"}, Skip: []string{"Scanner.err"}}
}

func TestDoubts_AreRejected(t *testing.T) {
	const doubt = `Scanner.split, through doubtful.words, is a function that only its own package can set, so it would be nil after a load: convert the *bufio.Scanner to a plain type with keep.Convert in Kind.Conversions, or list "Scanner.split" in Kind.Skip`
	path := tempFile(t)
	db, k := open(t, path, nil), doubtfulKind()
	found := problems(t, db, k)
	require.Len(t, found, 1)
	assert.Contains(t, found[0], doubt)

	k.Attach = func(string, *doubtful) {}
	assert.Equal(t, found, problems(t, db, k), "with Attach")

	k.Skip = append(k.Skip, "Scanner.split")
	save(t, register(t, db, k), "g", new(doubtful))
	require.NoError(t, db.Close())
	assert.Equal(t, found, problems(t, open(t, path, nil), doubtfulKind()), "with stored games")

	assert.Contains(t, problems(t, open(t, savepoint.Memory, nil), keep.Kind[holder[unique.Handle[string]]]{Packages: []string{"unique"}})[0], "means nothing in another process")
}

func TestDoubts_Precision(t *testing.T) {
	k := doubtfulKind()
	k.Skip = append(k.Skip, "Scanner.split")
	fine := &doubtful{pot: new(big.Float).SetPrec(200).SetInt64(1)}
	s := inMemory(t, k)
	_, err := s.Save(t.Context(), "g", fine)
	assert.ErrorContains(t, err, "doubtful.pot is a big.Float, whose encoding methods lose its precision")
	_, err = s.Save(t.Context(), "g", &doubtful{pot: new(big.Float).SetPrec(64).SetMode(big.ToZero)})
	assert.ErrorContains(t, err, "lose its rounding mode")
	save(t, s, "g", &doubtful{pot: new(big.Float).SetPrec(64).SetInt64(1)})

	k.Attach = func(string, *doubtful) {}
	path := tempFile(t)
	for _, id := range []string{"first start", "restart"} {
		db := open(t, path, nil)
		s = register(t, db, k)
		save(t, s, id, new(doubtful))
		_, err = s.Save(t.Context(), "g", fine)
		assert.ErrorIs(t, err, savepoint.ErrBadEvent, id)
		require.NoError(t, db.Close())
	}

	k.Attach, k.Conversions = nil, []keep.Conversion{keep.Convert((*big.Float).GobEncode, func(b []byte) (*big.Float, error) {
		f := new(big.Float)
		return f, f.GobDecode(b)
	})}
	assert.EqualValues(t, 200, roundTrip(t, k, fine).pot.Prec())
}

func TestOptional_ReloadKeepsConnectionsBesideState(t *testing.T) {
	s, conn := inMemory(t, keep.Kind[clients]{}), new(socket)
	g := &clients{seats: []client{conn, &robot{3}}, viewers: []client{conn}, byName: map[string]client{"ann": conn, "bot": &robot{4}}, set: map[client]bool{conn: true}}
	save(t, s, "g", g)
	g.seats[1].play()
	g.viewers, g.set[&robot{}] = append(g.viewers, &robot{}), true
	must(s.Reload(t.Context(), "g", g))
	assert.Equal(t, &clients{seats: []client{conn, &robot{3}}, viewers: []client{conn, nil},
		byName: map[string]client{"ann": conn, "bot": &robot{4}}, set: map[client]bool{conn: true}}, g)
}

// A lexer is doubtful under Packages: []string{"bufio"}.
type lexer struct{ words *bufio.Scanner }

func init() { savepoint.RegisterType("lexer", &lexer{}) }

func TestDoubts_OfValuesThatMayNeverBeStored(t *testing.T) {
	type game struct {
		server *lexer
		extra  any
	}
	server := new(lexer)
	k := keep.Kind[game]{Packages: []string{"bufio"}, Skip: []string{"Scanner.err"}, External: map[string]any{"server": server}}
	for _, g := range []*game{{server: new(lexer)}, {extra: new(lexer)}} {
		s := inMemory(t, k)
		save(t, s, "g", &game{server, server})
		_, err := s.Save(t.Context(), "h", g)
		assert.ErrorIs(t, err, savepoint.ErrBadEvent)
		assert.ErrorContains(t, err, "Scanner.split, through lexer.words, is a function")
	}
}
