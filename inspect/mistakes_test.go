package inspect_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/inspect"
)

// Both searches for fields report a field that is compared with text, but holds none.
func TestSearch_Textless(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{})
	for where, want := range map[string][]string{
		"pot=abc": {"pot"}, "phase=abc pot>abc": {"pot"}, "pot~abc": {"pot"}, "pot=999": {}, "pot=null": {}, "phase=999": {},
	} {
		for _, address := range []string{"find", "machines"} {
			got := decodeResponse[struct{ Textless []string }](t, get(h, address, "kind", "tables", "id", "a", "where", where))
			assert.Equal(t, want, got.Textless, "%s %s", address, where)
		}
	}
}

// An actor is suggested only if the same filters would find records with it.
func TestRecords_SimilarActor(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{})
	similar := func(query ...string) string {
		return decodeResponse[struct {
			Actor string `json:"similar_actor"`
		}](t, get(h, "records", query...)).Actor
	}
	assert.Equal(t, "player 1", similar("actor", "PLAYER 1"))
	assert.Equal(t, "player 0", similar("actor", "Player 0", "event", "bet"))
	assert.Empty(t, similar("actor", "PLAYER 1", "event", "fold"))
	assert.Empty(t, similar("actor", "player 1"))
	assert.Empty(t, similar("actor", "player 7"))
}
