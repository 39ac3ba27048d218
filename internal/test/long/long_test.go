package long_test

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// recorder is a fake testing.TB that records why the test failed or was skipped.
type recorder struct {
	testing.TB
	failed, skipped string
}

func (r *recorder) Helper() {}

func (r *recorder) Fatal(args ...any) {
	r.failed = fmt.Sprint(args...)
	runtime.Goexit()
}

func (r *recorder) Fatalf(format string, args ...any) { r.Fatal(fmt.Sprintf(format, args...)) }

func (r *recorder) Skipf(format string, args ...any) {
	r.skipped = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// run runs fn as the body of a test and returns how that test ended.
func run(t *testing.T, fn func(t testing.TB)) *recorder {
	r := &recorder{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { fn(r) })
	wg.Wait()
	return r
}

func TestN(t *testing.T) {
	for _, c := range []struct {
		value             string
		quick, full, want int
	}{
		{"", 3, 50, 3},
		{"1", 3, 50, 50},
		{"0.1", 3, 50, 5},
		{"1e-1", 3, 51, 6}, // rounded up
		{"0.01", 3, 50, 3}, // never below the quick size
		{"0.5", 50, 50, 50},
		{"1", 0, 0, 0},
	} {
		t.Setenv(long.Variable, c.value)
		got := -1
		r := run(t, func(t testing.TB) { got = long.N(t, c.quick, c.full) })
		assert.Equal(t, c.want, got, "%+v", c)
		assert.Empty(t, r.failed, "%+v", c)
	}

	t.Setenv(long.Variable, "1")
	r := run(t, func(t testing.TB) { long.N(t, 2, 1) })
	assert.Contains(t, r.failed, "less than the quick size 2")
}

func TestSkip(t *testing.T) {
	for value, want := range map[string]string{
		"":     "long only: the reason (SAVEPOINT_LONG is below 0.1)",
		"0.02": "long only: the reason (SAVEPOINT_LONG is below 0.1)",
		"0.1":  "",
		"1":    "",
	} {
		t.Setenv(long.Variable, value)
		r := run(t, func(t testing.TB) { long.Skip(t, "the reason") })
		assert.Equal(t, want, r.skipped, value)
		assert.Empty(t, r.failed, value)
	}
}

// TestQuick checks that what the quick run skips is included in every other run.
func TestQuick(t *testing.T) {
	for value, quick := range map[string]bool{"": true, "0.001": false, "1": false} {
		t.Setenv(long.Variable, value)
		assert.Equal(t, quick, long.Pick(true, false), value)
		assert.Equal(t, quick, run(t, long.Sweep).skipped != "", value)
		assert.Equal(t, quick, run(t, func(t testing.TB) { long.Sample(t, false) }).skipped != "", value)
		assert.Empty(t, run(t, func(t testing.TB) { long.Sample(t, true) }).skipped, value)
	}
}

// named is a testing.TB with another name.
type named struct {
	testing.TB
	name string
}

func (n named) Name() string { return n.name }

func TestOneIn(t *testing.T) {
	chosen := func() (n int) {
		for i := range 400 {
			if run(t, func(t testing.TB) { long.OneIn(named{t, fmt.Sprint("TestTable/", i)}, 4) }).skipped == "" {
				n++
			}
		}
		return n
	}
	t.Setenv(long.Variable, "0.005")
	assert.Equal(t, 400, chosen())
	t.Setenv(long.Variable, "")
	assert.InDelta(t, 100, chosen(), 25)
}

func TestVariable_Refused(t *testing.T) {
	for _, value := range []string{"0", "-0", "-1", "1.0001", "10", "yes", "true", "NaN", "Inf", " 1", "1 "} {
		t.Setenv(long.Variable, value)
		r := run(t, func(t testing.TB) { long.N(t, 1, 2) })
		assert.Contains(t, r.failed, fmt.Sprintf("SAVEPOINT_LONG=%q", value))

		r = run(t, func(t testing.TB) { long.Skip(t, "the reason") })
		assert.Contains(t, r.failed, fmt.Sprintf("SAVEPOINT_LONG=%q", value))
		assert.Empty(t, r.skipped)
	}
}

// TestSeeds checks that every run uses the same seeds unless SAVEPOINT_SEED is set, and that a
// failure reports its seed.
func TestSeeds(t *testing.T) {
	rounds := func(t testing.TB) []uint64 { return slices.Collect(long.Seeds(t, 3)) }
	t.Setenv(long.SeedVariable, "")
	assert.Equal(t, []uint64{1, 2, 3}, rounds(t))
	assert.EqualValues(t, 1, long.Seed(t))
	assert.False(t, long.Repeats())
	t.Setenv(long.SeedVariable, "new")
	first, second := rounds(t), rounds(t)
	assert.Len(t, first, 3)
	assert.NotEqual(t, first, second)
	assert.False(t, long.Repeats())
	t.Setenv(long.SeedVariable, "77")
	assert.Equal(t, []uint64{77}, rounds(t))
	assert.EqualValues(t, 77, long.Seed(t))
	assert.True(t, long.Repeats())
	t.Setenv(long.SeedVariable, "often")
	assert.Contains(t, run(t, func(t testing.TB) { rounds(t) }).failed, `want a number, "new"`)
}

// TestSeeds_Repeat checks that a failed round prints the command that reproduces it.
func TestSeeds_Repeat(t *testing.T) {
	t.Setenv(long.SeedVariable, "")
	t.Setenv(long.Variable, "0.5")
	r := &failing{TB: t}
	for seed := range long.Seeds(r, 9) {
		if seed == 4 {
			break
		}
	}
	r.cleanup()
	assert.Contains(t, r.logged, "SAVEPOINT_SEED=4 SAVEPOINT_LONG=0.5 go test -count=1 -run '^TestSome$/^of its \\(parts\\)$' ")
	assert.Regexp(t, `\$' (-tags \S+ )?github.com/liap-tui/savepoint/internal/test/long\b`, r.logged)
}

// failing is a test that has failed.
type failing struct {
	testing.TB
	cleanup func()
	logged  string
}

func (f *failing) Helper()           {}
func (f *failing) Failed() bool      { return true }
func (f *failing) Name() string      { return "TestSome/of its (parts)" }
func (f *failing) Cleanup(fn func()) { f.cleanup = fn }
func (f *failing) Log(args ...any)   { f.logged += fmt.Sprint(args...) }
