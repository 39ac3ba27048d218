package keep_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"math"
	"math/big"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

// These files were written by the first release of this package. They must never be regenerated,
// and neither the type museum nor its history may change.
const (
	storedDatabase = "../testdata/compat/keep-1.db.gz"
	storedExport   = "../testdata/compat/keep-1.jsonl"
)

// A museum uses every part of the stored format.
type museum struct {
	table    *Table
	catalog  *[]string
	list     *exhibit
	numbers  []int
	left     []int
	right    []int
	largest  *int
	maybe    *[]int
	blob     []byte
	story    string
	squares  map[[2]int]uint64
	byID     map[int]float32
	byName   map[string]any
	byAddr   map[netip.Addr]*big.Int
	byPlayer map[*Player]bool
	effects  []effect
	times    []time.Time
}

type exhibit struct {
	name string
	next *exhibit
}

var catalog = &[]string{"vase"}

var museums = keep.Kind[museum]{
	Name:     "museum",
	External: map[string]any{"catalog": catalog},
	Phase:    func(m *museum) string { return map[bool]string{true: "empty", false: "open"}[m.list == nil] },
	Labels:   func(m *museum) []string { return []string{m.table.turn.name} },
	Deadline: func(m *museum) time.Time { return m.table.deadline },
}

// visit calls fn with each state of the museum's history.
func visit(fn func(*museum)) {
	m := &museum{table: newTable("ann", "bob"), catalog: catalog, numbers: []int{1, 2, 3, 4, 5, 6}, blob: make([]byte, 64),
		story: strings.Repeat("once upon a time ", 4), byID: map[int]float32{-1: 0.1}, byName: map[string]any{"$id": 1, "f": 2.0}}
	for _, change := range []func(){
		func() {},
		func() { m.table.turn, m.table.deadline = m.table.players[1], time.Unix(2e9, 5).UTC() },
		func() { m.list = &exhibit{"a", &exhibit{"b", &exhibit{name: "c"}}} },
		func() { m.largest = &m.numbers[5] },
		func() { m.largest, m.numbers = &m.table.turn.score, append(m.numbers[1:], 7) },
		func() { all := []int{1, 2, 3}; m.left, m.right, m.maybe = all[:2], all[1:], new([]int) },
		func() { m.blob[9], m.story = 0xff, m.story+"the end" },
		func() {
			delete(m.byName, "f")
			m.byName["list"], m.byID[300] = []any{"x", int8(1), nil}, float32(math.Inf(1))
		},
		func() {
			m.squares = map[[2]int]uint64{{3, 4}: math.MaxUint64, {0, 1}: 1}
			m.byAddr = map[netip.Addr]*big.Int{netip.MustParseAddr("192.0.2.7"): big.NewInt(-12)}
			m.effects = []effect{bolt{3}, &heal{m.table.turn}}
			m.times = []time.Time{{}, time.Unix(1e9, 0).In(time.FixedZone("X", 3600))}
		},
		func() { m.byPlayer = map[*Player]bool{m.table.turn: true} },
	} {
		change()
		fn(m)
	}
}

func TestCompat(t *testing.T) {
	packed := must(gzip.NewReader(bytes.NewReader(must(os.ReadFile(storedDatabase)))))
	stored, imported := tempFile(t), tempFile(t)
	require.NoError(t, os.WriteFile(stored, must(io.ReadAll(packed)), 0o600))
	command(t, "import", imported, storedExport)
	for _, path := range []string{stored, imported} {
		s, seq := register(t, open(t, path, nil), museums), uint64(0)
		visit(func(want *museum) {
			seq++
			got := must(s.At(t.Context(), "m", savepoint.AtSeq(seq))).Value
			for p := range got.byPlayer { // DeepEqual compares keys by identity.
				require.Same(t, got.table.turn, p)
				got.byPlayer = want.byPlayer
			}
			require.Equal(t, want, got, "record %d", seq)
		})
		m := load(t, s, "m")
		require.True(t, m.catalog == catalog && m.largest == &m.table.turn.score && &m.left[1] == &m.right[0] && m.effects[1].(*heal).target == m.table.turn)
		require.Equal(t, seq, save(t, s, "m", m).Seq, "the encoding has changed")
		require.Empty(t, must(s.Machines().Verify(t.Context(), "m")).Divergences)
	}
}
