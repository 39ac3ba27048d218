package backup

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// worldFile models the history of a database file: a number for each record, and its eras.
type worldFile struct {
	records []int
	eras    []engine.Era
}

// world writes the generations that result from opening several files with one target.
type world struct {
	t      *testing.T
	client *continuous.Client
	rng    *rand.Rand
	now    time.Time
	last   uint64           // generation
	old    bool             // use the format of release 0.1
	has    map[string][]int // records, by the name of the generation that ends with them
	from   map[string]int   // how many of those records existed when the generation began
	when   map[string]time.Time
	made   int          // records
	saved  map[int]bool // records written in a run that had a backup
}

// open simulates opening a file and adding records. The run is backed up if stored is true.
func (w *world) open(f *worldFile, records int, stored bool) {
	pos := uint64(len(f.records))
	before := slices.Clone(f.eras)
	for n := len(f.eras); n > 0 && f.eras[n-1].After >= pos; n-- { // an era without positions is replaced
		f.eras = f.eras[:n-1]
	}
	opening := w.rng.Uint64()
	f.eras = append(slices.Clone(f.eras), engine.Era{ID: opening, After: pos})
	for range records {
		w.made++
		w.saved[w.made] = stored
		f.records = append(slices.Clip(f.records), w.made)
	}
	if !stored {
		return
	}
	w.last++
	g := continuous.Generation{Name: continuous.GenerationName(w.last, opening), Number: w.last, Opening: opening}
	s := continuous.StartHeader{Object: continuous.ObjectPrefix + "start" + continuous.Format1, Store: "x", Opening: opening, Time: w.now, Pos: pos}
	eras := f.eras
	if w.old {
		eras = nil
		for name := range w.has {
			if len(before) > 0 && strings.HasSuffix(name, fmt.Sprintf("-%016x", before[len(before)-1].ID)) {
				s.Follows = &continuous.Link{Generation: name, Change: pos + 1, First: 1}
			}
		}
	}
	object, err := continuous.EncodeObject(&s, continuous.AppendEras(nil, eras))
	require.NoError(w.t, err)
	require.NoError(w.t, w.client.Put(w.t.Context(), g.Object(continuous.StartName), object))
	var p packed
	end := uint64(len(f.records))
	p.add(&engine.Change{Number: end + 1, Pos: end, Time: w.now, Bytes: []byte("x")})
	require.NoError(w.t, p.encode())
	require.NoError(w.t, w.client.Put(w.t.Context(), g.Object(p.Name()), p.object))
	w.has[g.Name] = f.records
	w.from[g.Name] = int(pos)
	w.when[g.Name] = w.now
	w.now = w.now.Add(time.Minute)
}

func newWorld(t *testing.T, seed uint64) *world {
	return &world{t: t, client: continuous.NewClient(&fakestore.Memory{}), rng: rand.New(rand.NewPCG(seed, 0)), now: continuous.FirstTime, has: map[string][]int{}, from: map[string]int{}, when: map[string]time.Time{}, saved: map[int]bool{}}
}

// restored returns a file as it was after a number of records.
func (f *worldFile) restored(records int) *worldFile {
	eras := slices.DeleteFunc(slices.Clone(f.eras), func(e engine.Era) bool { return e.After > 0 && e.After >= uint64(records) })
	return &worldFile{f.records[:records:records], eras}
}

// at returns how many of the records in state existed at time t in the files that produced it, or
// -1 if there was no such file.
func (w *world) at(state []int, t time.Time) int {
	most := -1
	for name, other := range w.has {
		if n := 0; !w.when[name].After(t) {
			for ; n < min(len(state), len(other)) && state[n] == other[n]; n++ {
			}
			if n == len(other) || n >= w.from[name] { // otherwise another file has written it
				most = max(most, n)
			}
		}
	}
	return most
}

// lacksNext reports whether the first record after time t in the history of end was written without
// a backup.
func (w *world) lacksNext(end *continuous.Generation, t time.Time) bool {
	state := w.has[end.Name]
	n := w.at(state, t)
	return n >= 0 && n < len(state) && !w.saved[state[n]]
}

// TestHistories_Random opens, copies and restores files at random, with and without a backup. The
// histories must be the states in the backup that are not a prefix of another state. At each point
// in time, a history must contain the records that it had then, and none from another history.
func TestHistories_Random(t *testing.T) {
	several := 0
	for seed := range long.Seeds(t, long.N(t, long.Pick(30, 100), 10000)) {
		w := newWorld(t, seed)
		files := []*worldFile{{}}
		for range 1 + w.rng.IntN(12) {
			f := files[w.rng.IntN(len(files))]
			if w.rng.IntN(4) == 0 {
				files = append(files, f.restored(len(f.records)), f.restored(w.rng.IntN(len(f.records)+1)))
			}
			w.open(f, w.rng.IntN(4), w.rng.IntN(4) > 0)
		}
		want := map[string]bool{}
		for _, state := range w.has {
			if !slices.ContainsFunc(slices.Collect(maps.Values(w.has)), func(other []int) bool { return len(other) > len(state) && slices.Equal(other[:len(state)], state) }) {
				want[fmt.Sprint(state)] = true
			}
		}
		f, err := newFinder(t.Context(), w.client)
		require.NoError(t, err)
		got := map[string]bool{}
		for _, end := range f.Histories() {
			state := fmt.Sprint(w.has[end.Name])
			assert.False(t, got[state], "seed %d: twice", seed)
			got[state] = true
			for pos := 1; pos <= len(w.has[end.Name]); pos++ {
				to, err := f.find(t.Context(), Moment{Generation: end.Name, Pos: uint64(pos)})
				if err != nil {
					for name, other := range w.has {
						require.False(t, w.from[name] < pos && len(other) >= pos && slices.Equal(other[:pos], w.has[end.Name][:pos]), "seed %d: %s has position %d: %v", seed, name, pos, err)
					}
					continue
				}
				require.Equal(t, w.has[end.Name][:pos], w.has[to.g.Name][:pos], "seed %d", seed)
			}
			for _, at := range w.when {
				to, err := f.find(t.Context(), Moment{Generation: end.Name, Time: at})
				n := w.at(w.has[end.Name], at)
				if n <= 0 {
					continue
				}
				if err != nil && w.lacksNext(end, at) {
					require.ErrorIs(t, err, errGap, "seed %d: the time of the next record is not known", seed)
					continue
				}
				require.NoError(t, err, "seed %d", seed)
				records := w.has[to.g.Name]
				if to.until > 0 {
					records = records[:to.until]
				}
				require.Equal(t, w.has[end.Name][:n], records, "seed %d: %s at %v", seed, end.Name, at)
				_, err = f.find(t.Context(), Moment{Time: at})
				if errors.Is(err, errGap) { // The history that was being written then is another one.
					require.True(t, to.parted, "seed %d", seed)
					lacksNext := func(other *continuous.Generation) bool { return w.lacksNext(other, at) }
					require.True(t, slices.ContainsFunc(f.Histories(), lacksNext), "seed %d", seed)
				} else if err != nil {
					require.ErrorAs(t, err, new(*HistoriesError), "seed %d", seed)
				}
			}
		}
		require.Equal(t, want, got, "seed %d", seed)
		to, err := f.find(t.Context(), Moment{})
		if len(want) > 1 {
			several++
			var e *HistoriesError
			require.ErrorAs(t, err, &e)
			require.Len(t, e.Histories, len(want))
			for _, h := range e.Histories {
				state := w.has[h.Newest.Generation]
				assert.Len(t, state, int(h.Newest.Pos), "seed %d", seed)
				assert.EqualValues(t, len(state), h.Common.Pos+h.Records, "seed %d", seed)
				to, err := f.find(t.Context(), Moment{Generation: h.Newest.Generation})
				require.NoError(t, err)
				assert.Equal(t, h.Newest.Generation, to.g.Name)
			}
		} else if len(want) == 1 {
			require.NoError(t, err)
			assert.True(t, want[fmt.Sprint(w.has[to.g.Name])], "seed %d", seed)
		}
	}
	assert.Positive(t, several)
}

// TestHistories_GapAfterTheBranch restores a time at which only one history was written, and had a
// gap. The last state that it shares with a later history is older, and must not stand in for it.
func TestHistories_GapAfterTheBranch(t *testing.T) {
	w := newWorld(t, 1)
	file := &worldFile{}
	w.open(file, 3, true)
	w.open(file, 1, true)
	during := w.now
	w.now = w.now.Add(time.Minute)
	w.open(file, 2, false)
	w.open(file, 1, true)
	w.open(file.restored(3), 1, true)
	f, err := newFinder(t.Context(), w.client)
	require.NoError(t, err)
	_, err = f.find(t.Context(), Moment{Time: during})
	require.ErrorIs(t, err, errGap)
}

// TestHistories_BetweenOpenings checks the position at which a database was reopened, which is in
// two or all three generations. It must be restored from the generation that has a full copy before
// it.
func TestHistories_BetweenOpenings(t *testing.T) {
	for copied := range 3 {
		w := newWorld(t, 1)
		file := &worldFile{}
		for _, records := range []int{5, 0, 5} {
			w.open(file, records, true)
		}
		f, err := newFinder(t.Context(), w.client)
		require.NoError(t, err)
		f.All[copied].Copies = []continuous.FullCopy{{Change: 6, Pos: 5}}
		to, err := f.find(t.Context(), Moment{Pos: 5})
		require.NoError(t, err)
		assert.NotEmpty(t, f.routes(to), "generation %d has the copy", copied)
	}
}

// TestHistories_Old reads a backup from release 0.1, which stored the generation that each one
// continues, but no eras.
func TestHistories_Old(t *testing.T) {
	for name, test := range map[string]struct {
		copied, real int // records that are written to a copy of the file, and to the file after it was copied
		want         []int
	}{
		"a copy with fewer records": {1, 5, []int{11, 15}},
		"a copy that was only read": {0, 5, []int{15}},
		"a copy that is written to": {5, 0, []int{15}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.old = true
			f := &worldFile{}
			w.open(f, 10, true)
			other := &worldFile{f.records, slices.Clone(f.eras)}
			w.open(f, test.real, true)
			w.open(other, test.copied, true)
			all, err := newFinder(t.Context(), w.client)
			require.NoError(t, err)
			var got []int
			for _, end := range all.Histories() {
				got = append(got, int(end.LastPos()))
			}
			assert.Equal(t, test.want, got)
		})
	}
}

// TestPrune_Histories checks that a copy of the database that stores many full copies does not
// remove the original's.
func TestPrune_Histories(t *testing.T) {
	w := newWorld(t, 1)
	f := &worldFile{}
	copyOf := func(f *worldFile) {
		w.open(f, 2, true)
		w.putCopy(f, w.last)
	}
	copyOf(f)
	other := &worldFile{f.records, slices.Clone(f.eras)}
	copyOf(f)
	for range 5 {
		copyOf(other)
	}
	p, err := Prune(t.Context(), w.client.Target.(Target), 1, 0)
	require.NoError(t, err)
	assert.Equal(t, 4, p.Copies)
	all, err := List(t.Context(), w.client.Target.(Target))
	require.NoError(t, err)
	var left [][]int
	for _, g := range all {
		if len(g.Copies) > 0 {
			left = append(left, w.has[g.Name])
		}
	}
	assert.Equal(t, [][]int{f.records, other.records[:len(other.records)-2], other.records}, left, "the states after the second to last copy can be restored too")
}

// putCopy adds an empty full copy to the end of the latest generation of a file.
func (w *world) putCopy(f *worldFile, number uint64) string {
	g := continuous.Generation{Name: continuous.GenerationName(number, f.eras[len(f.eras)-1].ID)}
	pos := uint64(len(f.records))
	h := continuous.CopyHeader{Object: continuous.ObjectPrefix + "copy" + continuous.Format1, Change: pos + 1, Pos: pos, Time: w.now, Bytes: continuous.MinChunk, Chunk: continuous.MinChunk}
	object, err := continuous.EncodeObject(&h, continuous.AppendHashes(nil, [][32]byte{h.Zeros()}))
	require.NoError(w.t, err)
	name := g.Object((&continuous.FullCopy{Change: h.Change, Pos: h.Pos, Time: h.Time}).Name())
	require.NoError(w.t, w.client.Put(w.t.Context(), name, object))
	return name
}

// TestPrune_Abandoned checks that the records an idle older file lacks stay for 30 days, no longer.
func TestPrune_Abandoned(t *testing.T) {
	for days, want := range map[time.Duration]int{29: 0, 31: 1} {
		w := newWorld(t, 1)
		f := &worldFile{}
		w.open(f, 5, true)
		name := w.putCopy(f, 1)
		older := f.restored(2)
		w.open(older, 0, true)
		w.now = w.now.Add(days * 24 * time.Hour)
		w.putCopy(older, 2)
		w.now = w.now.Add(time.Hour)
		w.putCopy(older, 2)
		_, err := Prune(t.Context(), w.client.Target.(Target), 1, 0)
		require.NoError(t, err)
		assert.Equal(t, 1-want, w.client.Target.(*fakestore.Memory).Count(name), "after %d days", days)
	}
}

// TestPrune_OutlivesCopy checks that a database keeps its recent full copies long after a copy of
// it briefly used the same backup, although that copy's generation is the last one.
func TestPrune_OutlivesCopy(t *testing.T) {
	w := newWorld(t, 1)
	f := &worldFile{}
	w.open(f, 5, true)
	other := f.restored(2)
	w.open(other, 1, true)
	w.putCopy(other, 2)
	w.now = w.now.Add(40 * 24 * time.Hour)
	for range 4 {
		w.now = w.now.Add(time.Hour)
		w.putCopy(f, 1)
	}
	p, err := Prune(t.Context(), w.client.Target.(Target), 1, 12*time.Hour)
	require.NoError(t, err)
	assert.Zero(t, p.Copies)
}
