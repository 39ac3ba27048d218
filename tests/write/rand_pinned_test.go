package write_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type drawLog struct{ Lines []string }

// drewAll calls every method of the generator.
type drewAll struct{}

func (drewAll) Apply(s *drawLog, m savepoint.Meta) error {
	r := m.Rand()
	add := func(values ...any) { s.Lines = append(s.Lines, strings.TrimSpace(fmt.Sprintln(values...))) }
	add("Uint64", r.Uint64(), "Int64", r.Int64(), "Uint32", r.Uint32(), "Int32", r.Int32())
	add("Int", r.Int()&math.MaxInt32, "Uint", uint32(r.Uint())) // the bits that 32-bit CPUs have too
	add("IntN", r.IntN(6), r.IntN(64), r.IntN(math.MaxInt32), "UintN", r.UintN(1000))
	add("Int32N", r.Int32N(1000), "Uint32N", r.Uint32N(1000), "Int64N", r.Int64N(1e15), "Uint64N", r.Uint64N(1e19))
	letters := []byte("abcdefghij")
	r.Shuffle(len(letters), func(i, j int) { letters[i], letters[j] = letters[j], letters[i] })
	add("Shuffle", string(letters), "Perm", r.Perm(10))
	add("Float64", r.Float64(), "Float32", r.Float32())
	add("NormFloat64", r.NormFloat64(), "ExpFloat64", r.ExpFloat64())
	var norm, exp float64
	for range 20_000 { // enough to reach their rare branches, whose last bits may depend on the CPU
		norm, exp = norm+r.NormFloat64(), exp+r.ExpFloat64()
	}
	add(fmt.Sprintf("sums %.6f %.6f", norm, exp), "then", r.Uint64())
	return nil
}

var numbersKind = savepoint.Kind[drawLog]{Name: "numbers", Strategy: savepoint.EventSourced,
	Events: savepoint.Events[drawLog]{"drew all": drewAll{}}, Unrecorded: true}

// pinnedNumbers maps stored seeds to the numbers that they yield. Never change them: if this fails
// with a new Go release, stored games would replay differently, and the library has to keep the old
// algorithm.
var pinnedNumbers = map[string][]string{
	strings.Repeat("\x00", 16): {
		"Uint64 12432809566553409497 Int64 7766219816435805978 Uint32 513884540 Int32 977955876",
		"Int 1867918925 Uint 2660430924",
		"IntN 1 28 153911008 UintN 438",
		"Int32N 666 Uint32N 590 Int64N 558837107507205 Uint64N 4204468031221979808",
		"Shuffle ihgjbaefcd Perm [3 6 0 7 9 5 8 2 4 1]",
		"Float64 0.31187868394232665 Float32 0.9835596",
		"NormFloat64 -1.01641212712601 ExpFloat64 1.4797589794287394",
		"sums -329.060636 19925.495280 then 2282496949742846317",
	},
	"0123456789abcdef": {
		"Uint64 104946209715158135 Int64 4584716789492062731 Uint32 3941773081 Int32 78710180",
		"Int 1685133702 Uint 2928451651",
		"IntN 4 0 94225811 UintN 460",
		"Int32N 496 Uint32N 707 Int64N 328991371143796 Uint64N 7048498269820972977",
		"Shuffle adghejifbc Perm [6 0 9 2 7 4 5 8 3 1]",
		"Float64 0.7692636701114968 Float32 0.184641",
		"NormFloat64 -0.2317119197407514 ExpFloat64 1.9977830104647643",
		"sums -81.709237 19990.785739 then 8651252011175628434",
	},
}

// TestMeta_Rand_Pinned replays literal seeds, both freshly imported and from testdata/seeds.db.gz,
// which contains no snapshots of the results. A machine's ID is its seed in hexadecimal.
func TestMeta_Rand_Pinned(t *testing.T) {
	t.Parallel()
	imported, stored := filepath.Join(t.TempDir(), "imported.db"), filepath.Join(t.TempDir(), "stored.db")
	var lines, out bytes.Buffer
	for seed := range pinnedNumbers {
		fmt.Fprintf(&lines, `{"kind":"numbers","id":"%x","event":"drew all","data":{},"seed":%q}`+"\n",
			seed, base64.StdEncoding.EncodeToString([]byte(seed)))
	}
	require.Zero(t, cli.Run(t.Context(), []string{"import", imported}, &lines, &out, &out, cli.Kind(numbersKind)), out.String())

	packed, err := os.ReadFile("../../testdata/seeds.db.gz")
	require.NoError(t, err)
	unpacker, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	file, err := io.ReadAll(unpacker)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(stored, file, 0o600))

	for _, path := range []string{imported, stored} {
		s, err := savepoint.Register(dbtest.Open(t, path, nil), numbersKind)
		require.NoError(t, err)
		for seed, want := range pinnedNumbers {
			st, err := s.Load(t.Context(), fmt.Sprintf("%x", seed))
			require.NoError(t, err)
			assert.Equal(t, want, st.Value.Lines, "seed %q in %s", seed, filepath.Base(path))
		}
	}
}
