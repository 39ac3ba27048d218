//go:build slow

package recorded_test

import (
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// An exportBox holds a value that has nothing to do with its owner.
type exportBox[V any] struct {
	Owner string
	Value V
}

type exportFilled[V any] struct{ Owner string }

// exportFilling is the value that the running release puts into a box, or nil.
var exportFilling any

func (e exportFilled[V]) Apply(b *exportBox[V], _ savepoint.Meta) error {
	b.Owner = e.Owner
	b.Value, _ = exportFilling.(V)
	return nil
}

// exportValue checks that a recorded value is the same after an import and after a redaction.
func exportValue[V any](t *testing.T, value V) {
	t.Run(fmt.Sprintf("%T", value), func(t *testing.T) {
		k := savepoint.Kind[exportBox[V]]{
			Name:       "table",
			Version:    savepoint.V(1, 0, 0),
			Events:     savepoint.Events[exportBox[V]]{"filled": exportFilled[V]{}},
			Unrecorded: true,
		}
		read := func(boxes *savepoint.Store[exportBox[V]]) string {
			defer boxes.DB().Close()
			st, err := boxes.At(t.Context(), "g", savepoint.AtSeq(1))
			require.NoError(t, err)
			return exportDump(st.Value.Value)
		}
		s := newStudio(t)
		exportFilling = value
		boxes := redactOpen(t, s.path, k)
		for _, owner := range []string{guest, host} {
			dbtest.Must(t)(boxes.Append(t.Context(), "g", exportFilled[V]{owner}))
		}
		want := read(boxes)
		text := s.exportText()
		exportValueChanges(t, k, value)
		for _, exportFilling = range []any{value, nil} {
			path := dbtest.NewPath(t)
			var out strings.Builder
			status := cli.Run(t.Context(), []string{"import", path}, strings.NewReader(text), &out, &out, cli.Kind(k))
			require.Zero(t, status, "%s%s", &out, text)
			require.Equal(t, want, read(redactOpen(t, path, k)), "imported")
			boxes = redactOpen(t, path, k)
			changedRule := exportFilling == nil
			require.NoError(t, boxes.RedactWith(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[exportBox[V]]) error {
				r.Event = exportFilled[V]{"gone"}
				return nil
			}, savepoint.RedactOptions[exportBox[V]]{AsPlayed: changedRule}))
			require.Equal(t, want, read(boxes), "redacted")
			k.Version = savepoint.V(1, 1, 0)
		}
	})
}

// exportValueChanges checks that a value is the same after an export of the changes that set it.
func exportValueChanges[V any](t *testing.T, k savepoint.Kind[exportBox[V]], value V) {
	defer func() { exportFilling = value }()
	s := newStudio(t)
	boxes := redactOpen(t, s.path, k)
	for _, exportFilling = range []any{nil, value, nil, value} {
		// A large state is never printed in place of its changes.
		dbtest.Must(t)(boxes.Append(t.Context(), "g", exportFilled[V]{strings.Repeat(host, 1000)}))
	}
	require.NoError(t, boxes.DB().Close())
	want := exportedStates.FindAllString(s.exportText(), -1)
	text := s.exportChanges()
	require.Equal(t, 3, strings.Count(text, "recorded_changes"))

	s.path = dbtest.NewPath(t)
	var out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"import", s.path}, strings.NewReader(text), &out, &out, cli.Kind(k)), "%s", &out)
	require.Equal(t, want, exportedStates.FindAllString(s.exportText(), -1))
}

func exportDump(v any) string {
	list, ok := v.([]any)
	if !ok {
		return fmt.Sprintf("%T %#[1]v\n", v)
	}
	var text strings.Builder
	for _, v := range list {
		text.WriteString(exportDump(v))
	}
	return text.String()
}

type exportOdd struct {
	Floats []float64
	Small  []float32
	Times  []time.Time
	Bytes  [][]byte
	Lists  [][]int
	ByInt  []map[int]string
	ByUint map[uint64]uint64
	ByText map[string]string
	Array  [2]byte
	Big    []*big.Int
	Addr   map[netip.Addr]int
}

func (o exportOdd) GoString() string {
	big := fmt.Sprint(o.Big, o.Times)
	o.Big = nil
	type plain exportOdd
	return fmt.Sprintf("%#v %s", plain(o), big)
}

type exportCard struct{ Weight float32 }

type exportSuit uint8

func init() {
	savepoint.RegisterType("card", exportCard{})
	savepoint.RegisterType("suit", exportSuit(0))
}

func TestExport_UnusualValues(t *testing.T) {
	when := time.Date(2020, 1, 2, 3, 4, 5, 6, time.FixedZone("", 3600))
	exportValue(t, exportOdd{
		Floats: []float64{1, math.NaN(), math.Inf(-1), math.Copysign(0, -1), 1e300},
		Small:  []float32{0.1},
		Times:  []time.Time{{}, when, when.AddDate(9000, 0, 0)},
		Bytes:  [][]byte{nil, {}, {0xff}},
		Lists:  [][]int{nil, {}},
		ByInt:  []map[int]string{nil, {}, {-1: "a", 2: "b"}},
		ByUint: map[uint64]uint64{1: 2, math.MaxUint64: math.MaxUint64},
		ByText: map[string]string{"1": "\xff", "\xfe": "\x00", "": "x"},
		Array:  [2]byte{1, 2},
		Big:    []*big.Int{nil, big.NewInt(-7)},
		Addr:   map[netip.Addr]int{netip.IPv6Loopback(): 1},
	})
	exportValue(t, []any{nil, 1.0, int64(1), "1", []byte{1}, when, []any{}, exportCard{1}, exportSuit(2)})
}
