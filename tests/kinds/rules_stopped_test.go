package kinds_test

import (
	"fmt"
	"iter"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/view"
)

type (
	siege        struct{ Round, Damage int }
	siegeTick    struct{}
	siegePatched struct{} // differs from round patchedRound on
)

const patchedRound = 150

func (siegeTick) Apply(s *siege, _ savepoint.Meta) error { s.Round++; s.Damage++; return nil }

func (siegePatched) Apply(s *siege, m savepoint.Meta) error {
	if s.Round+1 >= patchedRound {
		s.Damage++
	}
	return siegeTick{}.Apply(s, m)
}

func lastDelivered[V any](states iter.Seq2[savepoint.State[V], error]) (last uint64, err error) {
	for s, err := range states {
		if err != nil {
			return last, err
		}
		last = s.Seq
	}
	return last, nil
}

// A sequence of states that stops at a changed rule names the last state that it has delivered, and
// blames only records that it has not.
func TestRules_StatesSayWhereTheyStop(t *testing.T) {
	kind := func(minor uint16, tick savepoint.Event[siege]) savepoint.Kind[siege] {
		return savepoint.Kind[siege]{Name: "siege", Version: savepoint.V(1, minor, 0), Events: savepoint.Events[siege]{"tick": tick}, Unrecorded: true}
	}
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, kind(0, siegeTick{}), func(s *savepoint.Store[siege]) {
		for range 300 {
			dbtest.AppendAll(t, s, "a", savepoint.Event[siege](siegeTick{}))
		}
	})
	dbtest.Use(t, at, kind(1, siegePatched{}), func(s *savepoint.Store[siege]) {
		rounds := view.New(s, func(s *siege, _ string) int { return s.Round })
		for name, read := range map[string]func(savepoint.Point) (uint64, error){
			"DB": func(p savepoint.Point) (uint64, error) {
				return lastDelivered(s.DB().States(t.Context(), "siege", "a", p))
			},
			"View": func(p savepoint.Point) (uint64, error) { return lastDelivered(rounds.States(t.Context(), "a", "", p)) },
		} {
			last, err := read(savepoint.AtSeq(1))
			require.Greater(t, last, uint64(1), name)
			require.ErrorContains(t, err, fmt.Sprintf(`siege "a" after seq %d: `, last), name)
			blamed := regexp.MustCompile(`records (\d+) to (\d+)`).FindStringSubmatch(err.Error())
			require.NotNil(t, blamed, err)
			from, _ := strconv.Atoi(blamed[1])
			to, _ := strconv.Atoi(blamed[2])
			assert.True(t, int(last) < from && from <= patchedRound && patchedRound <= to, "%s: %v", name, err)

			_, err = read(savepoint.AtSeq(patchedRound))
			assert.ErrorContains(t, err, fmt.Sprintf(`siege "a" at seq %d: `, patchedRound), name)
		}
	})
}
