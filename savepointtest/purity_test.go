package savepointtest_test

import (
	"context"
	"maps"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/savepointtest"
)

type (
	camp struct {
		Tents map[string]*tent
		Any   any
		Since time.Time
		N     int64
	}
	tent struct {
		Beds  []int
		Empty []struct{}
		Stock map[string]int
	}
	// pitched does what its name says.
	pitched struct{ Name string }
)

var standardTent = tent{Beds: make([]int, 2), Empty: make([]struct{}, 2), Stock: map[string]int{"a": 1, "b": 2}}

func (e pitched) Apply(c *camp, m savepoint.Meta) error {
	own := &tent{Beds: slices.Clone(standardTent.Beds), Empty: standardTent.Empty, Stock: maps.Clone(standardTent.Stock)}
	*c = camp{Tents: map[string]*tent{"north": own}, Since: m.Time}
	switch e.Name {
	case "pointer":
		c.Tents["north"] = &standardTent
	case "map":
		own.Stock = standardTent.Stock
	case "slice":
		own.Beds = standardTent.Beds[1:]
	case "capacity":
		own.Beds = standardTent.Beds[:0]
	case "any":
		c.Any = spareParts
	case "order":
		for _, n := range own.Stock {
			c.N = int64(n)
		}
	case "year":
		c.N = int64(time.Now().Year())
	case "second":
		c.N = time.Now().Unix()
	}
	return nil
}

var spareParts = []any{"peg"}

// exerciseCamp makes one mistake after many correct events. The next event erases its traces.
func exerciseCamp(t testing.TB, mistake string) {
	k := savepoint.Kind[camp]{Name: "camp", Events: savepoint.Events[camp]{"pitched": pitched{}}}
	savepointtest.Exercise(t, k, func(ctx context.Context, s *savepoint.Store[camp], id string) error {
		for range 6 {
			s.Go(ctx, id, pitched{})
		}
		s.Go(ctx, id, pitched{mistake})
		_, err := s.Append(ctx, id, pitched{})
		return err
	})
}

func TestExercise_SharedMemory(t *testing.T) {
	exerciseCamp(t, "")
	for mistake, path := range map[string]string{
		"pointer": `Tents[...]`, "map": `Tents[...].Stock`, "slice": `Tents[...].Beds`,
		"capacity": `Tents[...].Beds`, "any": "Any",
	} {
		text := errorsOf(t, func(t testing.TB) { exerciseCamp(t, mistake) })
		assert.Contains(t, text, `record 7: Apply of event "pitched" puts memory that all machines share`, mistake)
		assert.Contains(t, text, "camp."+path+":", mistake)
	}
}

const notDeterministic = `record 7: Apply of event "pitched" is not deterministic`

func TestExercise_OrderOfTwoEntries(t *testing.T) {
	assert.Contains(t, errorsOf(t, func(t testing.TB) { exerciseCamp(t, "order") }), notDeterministic)
}

func TestExercise_FakeClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exerciseCamp(t, "")
		assert.Contains(t, errorsOf(t, func(t testing.TB) { exerciseCamp(t, "second") }), notDeterministic)
	})
}

// Only a real *testing.T gets another clock, so the failing test runs in a child process.
func TestExercise_SlowClock(t *testing.T) {
	const child = "SAVEPOINT_CLOCK_CHILD"
	if os.Getenv(child) != "" {
		exerciseCamp(t, "year")
		return
	}
	cmd := long.Self("-test.run=^" + t.Name() + "$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	assert.Error(t, err)
	assert.Contains(t, string(out), notDeterministic)
}
