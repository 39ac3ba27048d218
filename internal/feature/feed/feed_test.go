package feed

import (
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// pastFile models the positions of a file: which record is at each of them.
type pastFile struct {
	eras    []engine.Era
	records []int // number of the record at each position, from 1
}

// TestHistory_Parted copies, restores, opens and writes files at random, and parses one file's
// position text in another. The position must be accepted if both files have the same records up to
// it. Otherwise the error must report where to resume, and the files must have the same records up
// to there.
func TestHistory_Parted(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	var accepted, refused, known int
	for range 2000 {
		records := 0
		files := []pastFile{{}}
		open := func(f *pastFile) {
			n := len(f.eras)
			if n > 0 && f.eras[n-1].After == uint64(len(f.records)) {
				n-- // the era assigned no position
			}
			f.eras = append(f.eras[:n:n], engine.Era{ID: rng.Uint64(), After: uint64(len(f.records))})
			f.records = f.records[:len(f.records):len(f.records)]
			for range rng.IntN(4) {
				records++
				f.records = append(f.records, records)
			}
		}
		open(&files[0])
		most := 10 << rng.IntN(5)
		for range 2 + rng.IntN(most) {
			f := files[rng.IntN(len(files))]
			if rng.IntN(most/3) == 0 {
				last := int(f.eras[len(f.eras)-1].After) // a backup can be taken at any time in an era
				f.records = f.records[:last+rng.IntN(len(f.records)-last+1)]
				files = append(files, f)
			}
			open(&files[rng.IntN(len(files))])
		}
		from, to := files[rng.IntN(len(files))], files[rng.IntN(len(files))]
		pos := uint64(rng.IntN(len(from.records) + 1))
		same := uint64(0)
		for same < pos && int(same) < len(to.records) && from.records[same] == to.records[same] {
			same++
		}
		text := PositionText(withHistory(t, uint64(len(from.records)), from.eras...), pos)
		got, err := ParsePosition(t.Context(), withHistory(t, uint64(len(to.records)), to.eras...), text)
		if same == pos {
			require.NoError(t, err)
			require.Equal(t, pos, got)
			accepted++
			continue
		}
		var he *savepoint.HistoryError
		require.True(t, errors.As(err, &he), "%v: %d of %+v in %+v", err, pos, from, to)
		require.Equal(t, pos, he.At)
		require.LessOrEqual(t, he.Common, same)
		require.GreaterOrEqual(t, he.Common, commonAtLeast(from.eras, pos, same), "%d, the same up to %d: %+v in %+v", pos, same, from, to)
		refused++
		if he.Common == same {
			known++
		}
	}
	t.Log(accepted, "accepted,", refused, "refused,", known, "with the last common position")
	require.Greater(t, known, refused/4)
	_, err := ParsePosition(t.Context(), withHistory(t, 5), "no text of a position")
	require.ErrorIs(t, err, savepoint.ErrBadCursor)
}

// commonAtLeast returns a lower bound for HistoryError.Common, for timelines that are identical up
// to position same. The bound comes from one of the eras that assigned positions up to pos: one
// that is at most twice as far back as the latest common era, or else the oldest.
func commonAtLeast(eras []engine.Era, pos, same uint64) uint64 {
	var ends []uint64 // of the eras, latest first
	common := 0       // the number of the latest common era, from 1
	for i := len(eras) - 1; i >= 0; i-- {
		if eras[i].After >= pos {
			continue
		}
		ends = append(ends, pos)
		pos = eras[i].After
		if common == 0 && pos < same {
			common = len(ends)
		}
	}
	if common == 0 {
		return 0
	}
	return min(same, ends[min(2*common, len(ends))-1])
}

func withHistory(t *testing.T, last uint64, eras ...engine.Era) *core.DB {
	t.Helper()
	e := faulty.NewMemory(faulty.Fault{History: func(faulty.History) (engine.History, error) {
		return engine.History{Eras: eras, Last: last}, nil
	}})
	db := &core.DB{Engine: e}
	require.NoError(t, db.UseEngine())
	return db
}

// TestCursor_TextIsStable pins the text of a cursor, including the checksum of the query, because
// applications keep cursors across restarts and upgrades. A text that is truncated or has trailing
// bytes must be rejected, and a cursor from a file of format 1 must be accepted.
func TestCursor_TextIsStable(t *testing.T) {
	q := Query{Kind: "game", ID: "g-42", Since: time.Unix(1, 2), Until: time.Unix(3, 4), From: "a", To: "b", Name: "c", Actor: "d",
		Origin: savepoint.OriginTimeout, Correlation: "e", Newest: true, Limit: 7, Cursor: "not in the sum"}
	want := cursor{query: q.sum(), pos: 1000, seq: 17, number: 3}
	db := withHistory(t, 2000, engine.Era{ID: 1 << 60}, engine.Era{ID: 2, After: 300})
	const text, old = "An5Di2boBwIAAAAAAAAAAqwCEAAAAAAAAAAAEQM", "AX5Di2boBxED"
	require.Equal(t, text, want.text(db))
	for _, text := range []string{text, old} {
		var have cursor
		require.NoError(t, have.parse(t.Context(), db, text, q.sum()))
		require.Equal(t, want, have)
		b, err := base64.RawURLEncoding.DecodeString(text)
		require.NoError(t, err)
		for i := 1; i < len(b); i++ {
			require.ErrorIs(t, have.parse(t.Context(), db, base64.RawURLEncoding.EncodeToString(b[:i]), q.sum()), savepoint.ErrBadCursor, "%d bytes", i)
		}
		require.ErrorIs(t, have.parse(t.Context(), db, base64.RawURLEncoding.EncodeToString(append(b, 0)), q.sum()), savepoint.ErrBadCursor)
	}
}

// TestCursor_BelongsToItsQuery checks that a cursor is rejected by a query that differs in any
// field. Only Limit may change from page to page.
func TestCursor_BelongsToItsQuery(t *testing.T) {
	free := map[string]bool{"Limit": true, "Cursor": true, "InFile": true}
	var q Query
	fields := reflect.TypeFor[Query]()
	for i := range fields.NumField() {
		other := q
		switch f := reflect.ValueOf(&other).Elem().Field(i); v := f.Addr().Interface().(type) {
		case *string:
			*v = "x"
		case *bool:
			*v = true
		case *int:
			*v = 1
		case *time.Time:
			*v = time.Unix(1, 0)
		case *savepoint.Origin:
			*v = savepoint.OriginTimeout
		default:
			t.Fatalf("the test does not know the type of %s", fields.Field(i).Name)
		}
		require.Equal(t, free[fields.Field(i).Name], q.sum() == other.sum(), fields.Field(i).Name)
	}
}
