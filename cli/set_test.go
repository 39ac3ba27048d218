package cli_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/keep"
)

func TestSet_IndexNamesAnotherPlayer(t *testing.T) {
	path, db := repairable(t)
	s, err := savepoint.Register(db, document.Kind("doc"))
	require.NoError(t, err)
	type doc = savepoint.Doc
	for id, c := range map[string]struct {
		before, after []doc
		same          bool
	}{
		"swapped":  {[]doc{{"Name": "ann"}, {"Name": "bob"}}, []doc{{"Name": "bob"}, {"Name": "ann"}}, false},
		"replaced": {[]doc{{"UserID": 1}}, []doc{{"UserID": 2}}, false},
		"nested":   {[]doc{{"user": doc{"nick": "ann"}}}, []doc{{"user": doc{"nick": "bob"}}}, false},
		"left":     {[]doc{{"x": 1}, {"x": 2}}, []doc{{"x": 2}}, false},
		"moved":    {[]doc{{"x": 1, "bid": 1}}, []doc{{"x": 2, "bid": 2}}, true},
		"joined":   {[]doc{{"id": 1, "mood": "idle"}}, []doc{{"id": 1, "mood": "ready"}, {"id": 2}}, true},
	} {
		save := func(players []doc) {
			for _, p := range players {
				p["score"] = 0
			}
			_, err := s.Save(t.Context(), id, doc{"players": players})
			require.NoError(t, err)
		}
		save(c.before)
		code, text := runDuring(t, func() { save(c.after) }, "set", path, id, "players[0].score=3")
		if assert.Equal(t, c.same, code == 0, text) && !c.same {
			assert.Contains(t, text, "has changed")
		}
	}
}

func TestSet_PointerNamesAnotherPlayer(t *testing.T) {
	type race struct {
		Players []*jockey
		Turn    *jockey
	}
	path, db := repairable(t)
	s, err := keep.Register(db, keep.Kind[race]{Name: "race", Repaired: func(string, func(*race) error) {}})
	require.NoError(t, err)
	room := &race{Players: []*jockey{{Name: "ann"}, {Name: "bob"}}}
	turn := func(i int) {
		room.Turn = room.Players[i]
		_, err := s.Save(t.Context(), "r", room)
		require.NoError(t, err)
	}
	turn(0)
	_, text := runDuring(t, func() { turn(1) }, "set", path, "r", "Turn.Score=3")
	assert.Contains(t, text, "has changed")
}

func TestSet_UndoAfterPlay(t *testing.T) {
	path, s, load := liveDerby(t)
	setAndPlay := func(assignments ...string) (undo []string) {
		code, out, errs := run(t, append([]string{"set", "-yes", "-json", path, "g"}, assignments...)...)
		require.Zero(t, code, errs)
		var result struct{ Undo []string }
		require.NoError(t, json.Unmarshal([]byte(out), &result))
		_, err := s.Append(t.Context(), "g", derbyTick{})
		require.NoError(t, err)
		return append(result.Undo, "-yes")
	}
	repaired(t, setAndPlay("Bonus=3")...)
	assert.Zero(t, load().Value.Bonus)
	assert.Equal(t, 1, load().Value.Ticks)

	for _, c := range [][2]string{{"Bonus=3", "with -dry-run"}, {"Stage=over", "omit -if-seq"}} {
		undo := setAndPlay("Ticks=14", c[0])
		before := load()
		notRepaired(t, c[1], undo...)
		assert.Equal(t, before, load())
	}
}

func TestSet_UndoOfLastEntry(t *testing.T) {
	type purse struct {
		Debts  map[string]int `msgpack:",omitempty"`
		Cards  []int          `msgpack:",omitempty"`
		ByUser map[string]int
		Extra  any
	}
	path, db := repairable(t)
	s, err := savepoint.Register(db, savepoint.Kind[purse]{Name: "purse"})
	require.NoError(t, err)
	want := purse{map[string]int{"ann": 1}, []int{1}, map[string]int{"7": 1}, map[string]any{"7": "x"}}
	for id, field := range map[string]string{"a": "Debts.ann", "b": "Cards[0]", "c": "ByUser[7]", "d": "Extra.7", "-100": `ByUser["7"]`} {
		t.Run(id, func(t *testing.T) {
			_, err := s.Save(t.Context(), id, want)
			require.NoError(t, err)
			load := func() purse {
				st, err := s.Load(t.Context(), id)
				require.NoError(t, err)
				return st.Value
			}
			setAndUndo(t, func() { assert.NotEqual(t, want, load()) }, "--", path, id, field+"=(absent)")
			assert.Equal(t, want, load())
		})
	}
}

// A cappedBet lowers its stake to its limit when it is decoded.
type cappedBet struct{ stake, limit int }

func (b cappedBet) EncodeMsgpack(e *msgpack.Encoder) error {
	return e.Encode(struct{ Stake, Limit int }{b.stake, b.limit})
}

func (b *cappedBet) DecodeMsgpack(d *msgpack.Decoder) error {
	var v struct{ Stake, Limit int }
	err := d.Decode(&v)
	*b = cappedBet{min(v.Stake, v.Limit), v.Limit}
	return err
}

func TestSet_OnlyNamedFields(t *testing.T) {
	type round struct{ Bet cappedBet }
	path, db := repairable(t)
	s, err := savepoint.Register(db, savepoint.Kind[round]{Name: "round"})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "r", round{cappedBet{5, 9}})
	require.NoError(t, err)
	notRepaired(t, `would also change "Stake"`, "set", path, "r", "Bet.Limit=3", "-yes")
	repaired(t, "set", path, "r", "Bet.Stake=3", "Bet.Limit=3", "-yes")
}

func TestSet_NoNetChange(t *testing.T) {
	eachSalonSite(t, func(t *testing.T, s *salonSite) {
		s.play("g", &salon{Seats: map[int]string{1: "ann"}})
		want, _ := s.state("g")
		for _, args := range [][]string{{"Round=2", "Round=0"}, {"Seats[2]=bob", "Seats.2=(absent)", "-force"}, {"Round=0"}} {
			assert.Contains(t, s.run("set", "g", append(args, "-yes")...), "Nothing was changed.", args)
			got, seq := s.state("g")
			assert.Equal(t, want, got)
			assert.EqualValues(t, 1, seq)
		}
	})
}
