//go:build slow

package kinds_test

import (
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A scoresheet without moves cannot decode its own encoding.
type scoresheet struct{ moves []string }

var (
	errNoMoves = errors.New("no moves in the text")
	// blankSheetsDecode lets a test store what earlier releases accepted.
	blankSheetsDecode atomic.Bool
)

func (s *scoresheet) MarshalText() ([]byte, error) {
	return []byte("1." + strings.Join(s.moves, " ")), nil
}

func (s *scoresheet) UnmarshalText(b []byte) error {
	if s.moves = strings.Fields(string(b[2:])); len(s.moves) == 0 && !blankSheetsDecode.Load() {
		return errNoMoves
	}
	return nil
}

type match struct {
	Sheets map[string]*scoresheet
	Spare  scoresheet `msgpack:",omitempty"`
	Ticks  int
}

func (s scoresheet) IsZero() bool { return len(s.moves) == 0 }

// A notation starts a blank sheet, adds a move to it, or only ticks.
type notation struct {
	Begin bool
	Move  string
}

func (e notation) Apply(m *match, _ savepoint.Meta) error {
	m.Ticks++
	if e.Begin {
		m.Sheets = map[string]*scoresheet{"white": {}}
	}
	if e.Move != "" {
		m.Sheets["white"].moves = append(m.Sheets["white"].moves, e.Move)
	}
	return nil
}

func matchKind(s savepoint.Strategy) savepoint.Kind[match] {
	return savepoint.Kind[match]{Name: "match", Strategy: s, Events: savepoint.Events[match]{"noted": notation{}}, Unrecorded: true}
}

func TestUndecodableState_IsRejected(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			ctx, db := t.Context(), dbtest.Open(t, savepoint.Memory, nil)
			s, err := savepoint.Register(db, matchKind(strategy))
			require.NoError(t, err)
			const ticks = 1000
			for range ticks {
				s.Go(ctx, "g", notation{})
			}
			begin := func(m *savepoint.Machine[match]) error { return m.Append(notation{}, notation{Begin: true}) }
			errOf := func(_ savepoint.Head, err error) error { return err }
			flushed := func(ack *savepoint.Ack) error { return errors.Join(db.Flush(ctx), ack.Err()) }
			for _, id := range []string{"g", "new"} {
				for _, err := range []error{
					errOf(s.Append(ctx, id, notation{Begin: true})),
					flushed(s.Go(ctx, id, notation{Begin: true})),
					errOf(s.Update(ctx, id, begin)),
					flushed(s.GoUpdate(ctx, id, begin)),
					db.Update(ctx, func(tx *savepoint.Tx) error {
						m, err := s.In(tx, id)
						require.NoError(t, err)
						return begin(m)
					}),
				} {
					require.Error(t, err)
					dbtest.AssertError(t, err, savepoint.ErrBadEvent, `match.Sheets[...]`, "UnmarshalText", "nil pointer")
					assert.ErrorIs(t, err, errNoMoves)
					assert.NotContains(t, err.Error(), "Audited")
				}
			}
			_, err = s.Save(ctx, "g", match{Sheets: map[string]*scoresheet{"black": {}}})
			dbtest.AssertError(t, err, errNoMoves, `match.Sheets[...]`)

			// Only the state at the end of a write has to be decodable.
			_, err = s.Update(ctx, "g", func(m *savepoint.Machine[match]) error {
				return m.Append(notation{Begin: true}, notation{Move: "e4"})
			})
			require.NoError(t, err)
			got, err := s.Load(ctx, "g")
			require.NoError(t, err)
			assert.Equal(t, ticks+2, got.Value.Ticks)
			_, err = s.Load(ctx, "new")
			assert.ErrorIs(t, err, savepoint.ErrNotFound)
		})
	}
}

// A state in the middle of a write need not be decodable, so no replay in memory may start from it.
func TestUndecodableState_InsideWrite(t *testing.T) {
	begin, blank := notation{Begin: true}, 100
	write := func(t *testing.T, s *savepoint.Store[match], blank int, move string) {
		_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[match]) error {
			for range blank {
				require.NoError(t, m.Append(begin))
			}
			return m.Append(notation{Move: move})
		})
		require.NoError(t, err)
	}
	open := func(t *testing.T, path string, o *savepoint.Options) *savepoint.Store[match] {
		s, err := savepoint.Register(dbtest.Open(t, path, o), matchKind(savepoint.EventSourced))
		require.NoError(t, err)
		return s
	}
	survivesRejection := func(t *testing.T, s *savepoint.Store[match]) {
		_, err := s.Append(t.Context(), "g", begin)
		require.ErrorIs(t, err, savepoint.ErrBadEvent)
		_, err = s.Append(t.Context(), "g", notation{Move: "e5"})
		require.NoError(t, err)
	}
	t.Run("long tail", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "game.db")
		s := open(t, path, nil)
		write(t, s, 1, strings.Repeat("x", 1<<20-2000))
		write(t, s, blank, "e4")
		require.NoError(t, s.DB().Close())
		survivesRejection(t, open(t, path, nil))
	})
	t.Run("size check", func(t *testing.T) {
		s := open(t, savepoint.Memory, &savepoint.Options{MaxState: 4096, MaxEvent: 1024})
		for range 5 {
			write(t, s, blank, "e4")
			survivesRejection(t, s)
		}
	})
}

func TestUndecodableState_StoredEarlierCanContinue(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	kind := matchKind(savepoint.EventSourced)
	blankSheetsDecode.Store(true)
	defer blankSheetsDecode.Store(false)
	db := dbtest.Open(t, path, nil)
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", notation{Begin: true})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	blankSheetsDecode.Store(false)

	kind.Strategy, kind.Snapshot.Events = savepoint.Hybrid, 2
	s, err = savepoint.Register(dbtest.Open(t, path, nil), kind)
	require.NoError(t, err)
	for range 70 {
		_, err = s.Append(ctx, "g", notation{})
		require.NoError(t, err)
	}
	_, err = s.Snapshot(ctx, "g")
	dbtest.AssertError(t, err, errNoMoves, "snapshot", `match.Sheets[...]`)
	for info, err := range s.Snapshots(ctx, "g", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		assert.True(t, info.Base, "snapshot %d cannot be decoded", info.Seq)
	}
	_, err = s.Append(ctx, "g", notation{Move: "e4"})
	require.NoError(t, err)
	got, err := s.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, 72, got.Value.Ticks)
	_, err = s.Append(ctx, "g", notation{Begin: true})
	assert.ErrorIs(t, err, errNoMoves)
}

func TestUndecodableState_FromNew(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	bad := matchKind(savepoint.Hybrid)
	bad.New = func() match { return match{Sheets: map[string]*scoresheet{"white": {}}} }
	db := dbtest.Open(t, path, nil)
	_, err := savepoint.Register(db, bad)
	require.ErrorAs(t, err, new(*savepoint.KindError))
	dbtest.AssertError(t, err, nil, "Kind.New", `match.Sheets[...]`)

	s, err := savepoint.Register(db, matchKind(savepoint.Hybrid))
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", notation{})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	s, err = savepoint.Register(dbtest.Open(t, path, nil), bad)
	require.NoError(t, err, "existing machines do not need New")
	_, err = s.Append(ctx, "g", notation{})
	assert.NoError(t, err)
}

// A holeCard hides its rank in its text unless it lies face up.
type holeCard struct {
	Rank   int
	FaceUp bool
}

func (c holeCard) MarshalText() ([]byte, error) {
	if !c.FaceUp {
		return []byte("?"), nil
	}
	return fmt.Append(nil, c.Rank), nil
}

func (c *holeCard) UnmarshalText(b []byte) (err error) {
	if c.FaceUp = string(b) != "?"; c.FaceUp {
		_, err = fmt.Sscan(string(b), &c.Rank)
	}
	return err
}

type penStroke struct{ X, Y int }

type parlor struct {
	Holes  []holeCard
	Canvas []any
	Pot    *big.Int
	Host   net.IP
	Link   *url.URL
}

// parlorValues are the values that the event sketched puts into an any.
var parlorValues = map[string]any{
	"pointer": &penStroke{1, 2},
	"slice":   []penStroke{{1, 2}},
	"nested":  map[string]any{"pen": penStroke{}},
	"text":    big.NewInt(1),
	"int":     7,
	"plain":   map[string]any{"n": int64(1), "list": []any{"a", 1.5, nil, true, []byte{1}}},
}

type sketched struct {
	Value string
	Hole  int
}

func (e sketched) Apply(p *parlor, _ savepoint.Meta) error {
	p.Canvas = []any{nil, parlorValues[e.Value]}
	p.Holes = []holeCard{{Rank: 2, FaceUp: true}, {Rank: e.Hole}}
	p.Pot, p.Host, p.Link = new(big.Int), net.IP{192, 0, 2, 1}, &url.URL{Host: "example.com", Path: "a"}
	return nil
}

type shown struct {
	Card  holeCard
	Extra any
}

func (shown) Apply(*parlor, savepoint.Meta) error { return nil }

// A write that would change a value fails and leaves no trace, however many writes precede it.
func TestLosses_FailTheWrite(t *testing.T) {
	cases := map[string]struct {
		write any      // an event or a state
		words []string // of the error; nil if the write succeeds
	}{
		"method, Save":    {parlor{Holes: []holeCard{{Rank: 7}}}, []string{"parlor.Holes[0].Rank", "MarshalText"}},
		"method, Apply":   {sketched{Hole: 7}, []string{"parlor.Holes[1].Rank", "holeCard"}},
		"method, event":   {shown{Card: holeCard{Rank: 7}}, []string{`event "shown"`, "shown.Card.Rank"}},
		"any, Save":       {parlor{Canvas: []any{&penStroke{}}}, []string{"parlor.Canvas[0]", "penStroke", "savepoint.RegisterType"}},
		"any, event":      {shown{Extra: penStroke{}}, []string{"shown.Extra", "savepoint.RegisterType"}},
		"any, Apply":      {sketched{Value: "pointer"}, []string{"parlor.Canvas[1]", "*kinds_test.penStroke"}},
		"any, in a slice": {sketched{Value: "slice"}, []string{"[]kinds_test.penStroke"}},
		"any, in a map":   {sketched{Value: "nested"}, []string{"parlor.Canvas[1][", "penStroke"}},
		"any, as bytes":   {sketched{Value: "text"}, []string{"*big.Int"}},
		"any, int":        {sketched{Value: "int"}, nil},
		"nothing":         {sketched{Value: "plain"}, nil},
	}
	for name, k := range storageModes(parlorKind()) {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			db, closeAndLog := openLogged(t)
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			for range 300 {
				s.Go(ctx, "g", sketched{})
				s.Go(ctx, "g", shown{})
			}
			for name, c := range cases {
				before := dbtest.Load(t, s, "g")
				_, err := s.Update(ctx, "g", func(m *savepoint.Machine[parlor]) error {
					if ev, ok := c.write.(savepoint.Event[parlor]); ok {
						return m.Append(ev, sketched{}) // The second event would hide the loss.
					}
					return m.Save(c.write.(parlor))
				})
				if c.words == nil {
					assert.NoError(t, err, name)
					continue
				}
				require.Error(t, err, name)
				dbtest.AssertError(t, err, savepoint.ErrBadEvent, c.words...)
				assert.Equal(t, before, dbtest.Load(t, s, "g"), name)
			}
			assert.Empty(t, db.Health().Reasons)
			assert.Empty(t, closeAndLog())
		})
	}
}

func parlorKind() savepoint.Kind[parlor] {
	return savepoint.Kind[parlor]{Name: "parlor", Events: savepoint.Events[parlor]{"sketched": sketched{}, "shown": shown{}}}
}

func TestLosses_FromNew(t *testing.T) {
	path, k := dbtest.NewPath(t), parlorKind()
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[parlor]) {
		dbtest.AppendAll[parlor](t, s, "g", shown{})
	})
	k.New = func() parlor { return parlor{Holes: []holeCard{{Rank: 7}}} }
	_, err := savepoint.Register(dbtest.Open(t, path, nil), k)
	require.ErrorAs(t, err, new(*savepoint.KindError))
	dbtest.AssertError(t, err, nil, "Kind.New", "parlor.Holes[0].Rank")
}

// Unrecorded events that put a struct into an any are replayed, exported and imported as before.
func TestLosses_StoredEarlierStillLoad(t *testing.T) {
	path, k := dbtest.NewPath(t), storageModes(parlorKind())["unrecorded"]
	k.Strategy = savepoint.EventSourced
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[parlor]) {
		parlorValues["later"] = map[string]any{"X": 1, "Y": 2} // what the struct becomes
		dbtest.AppendAll[parlor](t, s, "g", sketched{Value: "later"})
	})
	parlorValues["later"] = penStroke{1, 2}
	for _, path := range []string{dbtest.Reimport(t, path, k), path} {
		dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[parlor]) {
			dbtest.AppendAll[parlor](t, s, "g", shown{})
			assert.Equal(t, map[string]any{"X": int64(1), "Y": int64(2)}, dbtest.Load(t, s, "g").Value.Canvas[1])
		})
	}
}

// A boardToken and a ledgerPage are registered, and a ledgerPage cannot decode itself while it is
// blank.
type (
	boardToken struct{ X int }
	ledgerPage struct{ Sheet scoresheet }
)

// The test runs in a child process, because the first registration changes how all later tests
// would decode and settle their values.
func TestRegisteredTypes_AreAudited(t *testing.T) {
	const child = "SAVEPOINT_AUDIT_CHILD"
	if os.Getenv(child) == "" {
		cmd := long.Self("-test.run=^" + t.Name() + "$")
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	ctx := t.Context()
	db, closeAndLog := openLogged(t)
	s, err := savepoint.Register(db, savepoint.Kind[easel]{Name: "easel", Events: savepoint.Events[easel]{"placed": placedOn{}}, Unrecorded: true})
	require.NoError(t, err)
	savepoint.RegisterType("audit.token", boardToken{})
	savepoint.RegisterType("audit.page", &ledgerPage{})
	_, err = s.Append(ctx, "g", placedOn{"unexported"})
	require.ErrorIs(t, err, savepoint.ErrBadEvent)
	for range 300 {
		s.Go(ctx, "g", placedOn{"token"})
	}
	_, err = s.Append(ctx, "g", placedOn{"page"})
	dbtest.AssertError(t, err, errNoMoves, "easel.Item.Sheet")
	got, err := s.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, boardToken{1}, got.Value.Item)
	assert.Empty(t, db.Health().Reasons)
	assert.Empty(t, closeAndLog())
}

type easel struct{ Item any }

type placedOn struct{ What string }

func (e placedOn) Apply(s *easel, _ savepoint.Meta) error {
	s.Item = map[string]any{"token": boardToken{1}, "page": &ledgerPage{}, "unexported": struct{ n int }{1}}[e.What]
	return nil
}

type pairing struct {
	Players []*penStroke
	First   *penStroke
	A, B    map[string]int
	X, Y    []int
}

func (pairing) Apply(*match, savepoint.Meta) error { return nil }

func TestSharedPointerInEvent_IsRejected(t *testing.T) {
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), savepoint.Kind[match]{Name: "match",
		Events: savepoint.Events[match]{"paired": pairing{}, "by pointer": &pairing{}}, Unrecorded: true})
	require.NoError(t, err)
	p, m, list := &penStroke{}, map[string]int{}, []int{1, 2}
	_, err = s.Append(t.Context(), "g", pairing{Players: []*penStroke{p}, First: p})
	dbtest.AssertError(t, err, savepoint.ErrBadEvent, "First is the same pointer as Players[0]", "index")
	_, err = s.Append(t.Context(), "g", &pairing{A: m, B: m})
	dbtest.AssertError(t, err, savepoint.ErrBadEvent, "B is the same map as A")
	head, err := s.Append(t.Context(), "g", pairing{Players: []*penStroke{p}, First: &penStroke{}, X: list, Y: list[:1]})
	require.NoError(t, err)
	assert.EqualValues(t, 1, head.Seq)
}
