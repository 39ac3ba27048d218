//go:build slow

package kinds_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type put[S any] struct{ V S }

type tuple struct {
	//lint:ignore U1000 the codec reads the tag
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Rating   float32
	Cards    []string
}

// putTuple is stored as an array, as its state is.
type putTuple struct {
	//lint:ignore U1000 the codec reads the tag
	_msgpack struct{} `msgpack:",as_array"`
	V        tuple
	Times    int
}

type ratings struct {
	Rating  float32
	Ratings map[string][]float32
	Byte    uint8
	Bytes   []uint8
	Small   [3]int8
	Hash    uint64
	ByHash  map[uint64]int8
	Tuple   tuple
	Tuples  []*tuple
}

func (e put[S]) Apply(s *S, _ savepoint.Meta) error       { *s = e.V; return nil }
func (e putTuple) Apply(s *tuple, _ savepoint.Meta) error { *s = e.V; return nil }

// TestMigration_CarriesWhatIsAccepted writes random states of every type that Register accepts, and
// reads them in a version whose document and struct migrations change nothing. Every state and
// event must be unchanged, and a machine must survive migrating up and back.
func TestMigration_CarriesWhatIsAccepted(t *testing.T) {
	carries(t, func(v ratings) savepoint.Event[ratings] { return put[ratings]{v} }, savepoint.StructMigration(itself[put[ratings]]))
	carries(t, func(v tuple) savepoint.Event[tuple] { return put[tuple]{v} }, savepoint.StructMigration(itself[put[tuple]]))
	carries(t, func(v tuple) savepoint.Event[tuple] { return putTuple{V: v, Times: 2} }, savepoint.StructMigration(itself[putTuple]))
	carries(t, func(v board) savepoint.Event[board] { return put[board]{v} }, savepoint.StructMigration(itself[put[board]]))
	carries(t, func(v []tuple) savepoint.Event[[]tuple] { return put[[]tuple]{v} }, savepoint.StructMigration(itself[put[[]tuple]]))
	carries(t, func(v map[uint64]string) savepoint.Event[map[uint64]string] { return put[map[uint64]string]{v} }, savepoint.StructMigration(itself[put[map[uint64]string]]))
	carries(t, func(v map[string]float32) savepoint.Event[map[string]float32] { return put[map[string]float32]{v} }, savepoint.StructMigration(itself[put[map[string]float32]]))
	carries(t, func(v float32) savepoint.Event[float32] { return put[float32]{v} }, savepoint.StructMigration(itself[put[float32]]))
	carries(t, func(v time.Time) savepoint.Event[time.Time] { return put[time.Time]{v} }, savepoint.StructMigration(itself[put[time.Time]]))
}

func itself[T any](v T) (T, error) { return v, nil }

func carries[S any](t *testing.T, event func(S) savepoint.Event[S], eventUp func(savepoint.Doc) (savepoint.Doc, error)) {
	t.Helper()
	asIs := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	byStructs := savepoint.StructMigration(itself[S])
	v1, v2 := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
	for name, m := range map[string][]savepoint.Migration{
		"documents": {{From: v1, To: v2, Up: asIs, Down: asIs}, {From: v1, To: v2, Event: "put", Up: asIs}},
		"structs":   {{From: v1, To: v2, Up: byStructs, Down: byStructs}, {From: v1, To: v2, Event: "put", Up: eventUp}},
	} {
		t.Run(fmt.Sprintf("%T by %s", event(*new(S)), name), func(t *testing.T) {
			seed := long.Seed(t)
			r := shaker{Rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1, 0)}
			at := dbtest.Somewhere(t)
			k := savepoint.Kind[S]{Name: "k", Version: v1, Events: savepoint.Events[S]{"put": event(*new(S))}, Unrecorded: true, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}}
			var states []S
			dbtest.Use(t, at, k, func(s *savepoint.Store[S]) {
				for range long.N(t, 10, 300) {
					_, err := s.Append(t.Context(), "g", event(r.fresh(reflect.TypeFor[S](), 3).Interface().(S)))
					if errors.Is(err, savepoint.ErrBadEvent) { // an any held a value that cannot be stored
						continue
					}
					require.NoError(t, err)
					st, err := s.Load(t.Context(), "g")
					require.NoError(t, err)
					states = append(states, st.Value)
				}
				_, err := s.Snapshot(t.Context(), "g")
				require.NoError(t, err)
			})
			k.Version, k.Migrations = v2, m
			dbtest.Use(t, at, k, func(s *savepoint.Store[S]) {
				for i, rec := range dbtest.Records(t, s, "g") {
					require.Equal(t, event(states[i]), rec.Event)
					st, err := s.At(t.Context(), "g", savepoint.AtSeq(uint64(i+1)))
					require.NoError(t, err)
					require.Equal(t, states[i], st.Value)
				}
				rep, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
				require.NoError(t, err)
				require.Equal(t, 1, rep.Migrated)
				st, err := s.Load(t.Context(), "g")
				require.NoError(t, err)
				require.Equal(t, states[len(states)-1], st.Value)
				_, err = s.Migrate(t.Context(), savepoint.MigrateOptions{To: v1})
				require.NoError(t, err)
			})
			k.Version, k.Migrations = v1, nil
			dbtest.Use(t, at, k, func(s *savepoint.Store[S]) {
				st, err := s.Load(t.Context(), "g")
				require.NoError(t, err)
				require.Equal(t, states[len(states)-1], st.Value)
			})
		})
	}
}
