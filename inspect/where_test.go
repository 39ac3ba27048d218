package inspect

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWhere(t *testing.T) {
	state := map[string]any{"Round": int64(3), "Seed": uint64(1<<63 + 1), "Odds": 0.5, "Bad": math.NaN(), "Over": false, "Winner": nil, "two words": "", "Seats": map[int64]any{4: "east"},
		"Players": []any{
			map[string]any{"Name": "Bot 1", "Score": int64(-2), "Hand": []any{int64(14), int64(2)}},
			map[string]any{"Name": `<b>"`, "Score": int64(10)},
		}}
	for want, texts := range map[bool][]string{
		true: {"", "Round=3", " round 3 ", "ROUND == 3.0", "round>=3,round<=3 round!=4", "score>9", "players.score<0", "Players.1.Score=10", `name="bot 1"`, `name="<b>\""`, "name~OT", "hand=14", "hand.1=2",
			"seed=9223372036854775809", "odds<1", "over=false", "winner=null", `"two words"=""`, "seats.4=east", "score!=3"},
		false: {"round=4", "round>3", "round<3", "round=3 over=true", "round=three", "Players.0.Score=10", "score!=10", "none!=1", "name=bot", "seed=9223372036854775808", "bad=NaN", "bad<1", "round.score=10", "1=2", "round"},
	} {
		for _, text := range texts {
			w, err := parseWhere(text)
			require.NoError(t, err, text)
			assert.Equal(t, want, w.holds(state), text)
		}
	}
	for _, text := range []string{"=3", "round=", "round>=", "round=>3", `name="bot`, `name="\q"`, "round!3", strings.Repeat("a ", 17), strings.Repeat("a", 1001)} {
		_, err := parseWhere(text)
		assert.Error(t, err, text)
	}
}

func TestWhere_PrintedPaths(t *testing.T) {
	type m = map[string]any
	state := func(n int64) m {
		return m{
			"$keep": m{}, "Turn": m{"$ref": int64(1)}, "Players": []any{m{"$id": int64(1), "Score": n}, m{"Score": int64(0)}},
			"Bids":  m{`a.b ="],`: n, "$$ref": n, "": n, "Ann": n, "ann": int64(0), "\x1b\xff": n},
			"Board": []any{[]any{int64(0), int64(0), n}, []any{}}, "Cells": []byte{0, byte(n)}, "Seats": map[int64]any{-1: n},
			"Card": m{"$type": "ace", "$value": m{"rank#1": n}},
		}
	}
	for want, paths := range map[bool][]string{
		true: {"Players[0].Score", "players[0].score", "Players.0.Score", "Turn.Score", `Bids["a.b =\"],"]`, `Bids["$ref"]`, `Bids[""]`, `Bids["Ann"]`,
			`Bids["\x1b\xff"]`, `Bids["\u001b\ufffd"]`, "Board[0][2]", "Board[0][1–2]", "Cells[1]", "Seats[-1]", `Card["rank#1"]`, "Card.rank"},
		false: {"Players[1].Score", `Bids["ann"]`, `Bids["ANN"]`, "Board[2]", "Board[0][0–1]", "Cells[0]", "Players[-1]", "Turn"},
	} {
		for _, path := range paths {
			for _, text := range []string{path, path + "=7", path + " 7, (state)"} {
				w, err := parseWhere(text)
				require.NoError(t, err, text)
				assert.False(t, w.holds(state(1)), text)
				assert.Equal(t, want, w.holds(state(7)), text)
			}
		}
	}
	w, err := parseWhere(`[0]=7 [""][0]=7 .0=7`)
	require.NoError(t, err)
	assert.True(t, w.holds(m{"": []any{int64(7)}}), "a state that is a list")
}

func TestWhere_BracketsInKeys(t *testing.T) {
	type m = map[string]any
	for _, key := range []string{"[EU]ann", "ann[2]", "[1]", ":[", "x[]"} {
		for _, text := range []string{"Bids." + key + "=7", key + ">6"} {
			w, err := parseWhere(text)
			if assert.NoError(t, err, text) {
				assert.True(t, w.holds(m{"Bids": m{key: int64(7)}}), text)
				assert.False(t, w.holds(m{"Bids": m{key: int64(1)}}), text)
			}
		}
	}
}
