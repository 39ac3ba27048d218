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
