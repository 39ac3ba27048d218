package keep_test

import (
	"database/sql"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

// problemOf returns the only problem of a game that holds a T.
func problemOf[T any](t *testing.T) string {
	found := problems(t, open(t, savepoint.Memory, nil), keep.Kind[holder[T]]{})
	require.Len(t, found, 1)
	return found[0]
}

func TestRegister_SuggestsPackagesBeforeConvert(t *testing.T) {
	const packages = `is a assert.CollectT, whose unexported fields belong to another module: ` +
		`list "github.com/stretchr/testify/assert" in Kind.Packages to store its fields, or convert the `
	assert.Contains(t, problemOf[*assert.CollectT](t), packages+"assert.CollectT to a plain type with keep.Convert")

	nested := problemOf[sql.Null[assert.CollectT]](t)
	assert.Contains(t, nested, packages+"sql.Null[")
	assert.Equal(t, 1, strings.Count(nested, "keep.Convert"))
}

// The fields of time.Local are empty until its first use, so it would come back as UTC.
func TestRegister_SuggestsNoPackageOfTheStandardLibrary(t *testing.T) {
	problem := problemOf[*time.Location](t)
	assert.Contains(t, problem, "keep.Convert")
	assert.NotContains(t, problem, "Kind.Packages")
}

// A tileEngine stands for a library's game. Players turn the tile that they hold, and then lay it.
type tileEngine struct {
	laid     []int
	rotation int // of the held tile
}

func newEngine() *tileEngine { return new(tileEngine) }

func (e *tileEngine) over() bool { return len(e.laid) == 3 }

func (e *tileEngine) play(n int) {
	if n%2 == 0 {
		e.rotation = 90
		return
	}
	e.laid = append(e.laid, len(e.laid))
	e.rotation = 0
}

type tileRoom struct{ engine *tileEngine }

type tileNotation struct {
	Laid     []int
	Rotation int
}

// tileKind returns a kind whose conversion is complete, or else omits the held tile's rotation.
func tileKind(complete bool) keep.Kind[tileRoom] {
	to := func(e *tileEngine) (tileNotation, error) {
		if complete {
			return tileNotation{e.laid, e.rotation}, nil
		}
		return tileNotation{Laid: e.laid}, nil
	}
	from := func(n tileNotation) (*tileEngine, error) { return &tileEngine{n.Laid, n.Rotation}, nil }
	return keep.Kind[tileRoom]{Name: "room", Conversions: []keep.Conversion{keep.Convert(to, from)}}
}

// checkConversion is the recipe in docs/ADOPTING.md.
func checkConversion(t testing.TB, kind keep.Kind[tileRoom]) {
	var twin *tileEngine // gets the same moves, and is never saved
	newRoom := func() *tileRoom {
		twin = newEngine()
		return &tileRoom{engine: newEngine()}
	}
	keeptest.Restarts(t, kind, newRoom, func(r *tileRoom, n int) (more bool) {
		if !reflect.DeepEqual(r.engine, twin) {
			t.Fatalf("before move %d: loaded %+v, want %+v", n, r.engine, twin)
		}
		if twin.over() {
			return false
		}
		r.engine.play(n)
		twin.play(n)
		return true
	})
}

func TestConvert_TwinAcceptsCompleteConversion(t *testing.T) {
	checkConversion(t, tileKind(true))
}

func TestConvert_TwinFindsLoss(t *testing.T) {
	got := fatalMessage(t, func(t testing.TB) { checkConversion(t, tileKind(false)) })
	assert.Equal(t, "before move 1: loaded &{laid:[] rotation:0}, want &{laid:[] rotation:90}", got)
}

// The recipe needs its twin, because Restarts compares both games through the conversion.
func TestConvert_RestartsAloneMissesLoss(t *testing.T) {
	newRoom := func() *tileRoom { return &tileRoom{engine: newEngine()} }
	keeptest.Restarts(t, tileKind(false), newRoom, func(r *tileRoom, n int) (more bool) {
		r.engine.play(n)
		return !r.engine.over()
	})
}

// fatalMessage runs check, and returns the message of its call of Fatalf, if any.
func fatalMessage(t *testing.T, check func(testing.TB)) string {
	recorder := &fatalRecorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		check(recorder)
	}()
	<-done
	return recorder.message
}

type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}
