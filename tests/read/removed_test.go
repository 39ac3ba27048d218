package read_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/analysis"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// seqsUntilError returns the seqs that Events yields, followed by the error that ends them.
func seqsUntilError(t *testing.T, s *savepoint.Store[ledger.State], id string, r savepoint.EventRange) string {
	var typed, untyped []any
	add := func(to *[]any, seq uint64, err error) {
		switch {
		case errors.Is(err, savepoint.ErrCompacted):
			*to = append(*to, "removed")
		case err != nil:
			*to = append(*to, err)
		default:
			*to = append(*to, seq)
		}
	}
	for rec, err := range s.Events(t.Context(), id, r) {
		add(&typed, rec.Seq, err)
	}
	for rec, err := range s.DB().Events(t.Context(), s.Kind(), id, r) {
		add(&untyped, rec.Seq, err)
	}
	assert.Equal(t, typed, untyped)
	return fmt.Sprint(typed)
}

// seqsOfPages is like seqsUntilError for all pages of a query.
func seqsOfPages(t *testing.T, s *savepoint.Store[ledger.State], q savepoint.Query) string {
	var got []any
	for {
		page, err := s.Query(t.Context(), q)
		if errors.Is(err, savepoint.ErrCompacted) {
			return fmt.Sprint(append(got, "removed"))
		}
		require.NoError(t, errors.Join(append(page.Damaged, err)...))
		for _, rec := range page.Records {
			got = append(got, rec.Seq)
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return fmt.Sprint(got)
		}
	}
}

func TestRemovedRecords_AreNeverOmittedSilently(t *testing.T) {
	for name, a := range map[string]archive.Archive{"archived": dbtest.NewShelf(), "deleted": nil} {
		t.Run(name, func(t *testing.T) {
			clock := dbtest.NewClock()
			s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Archive: a, Now: clock.Now}, ledger.Kind(0))
			began := clock.Now()
			ledger.Write(t, s, "g", 1, 3)
			clock.Turn(time.Hour)
			ledger.Write(t, s, "g", 4, 5)
			dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(3)))

			for r, want := range map[savepoint.EventRange]string{
				{}:                           "[removed]",
				{After: 2}:                   "[removed]",
				{After: 3}:                   "[4 5]",
				{To: 1}:                      "[removed]",
				{After: 1, To: 1}:            "[]",
				{Newest: true}:               "[5 4 removed]",
				{Newest: true, Limit: 2}:     "[5 4]",
				{Newest: true, Limit: 3}:     "[5 4 removed]",
				{Newest: true, After: 3}:     "[5 4]",
				{InFile: true}:               "[4 5]",
				{InFile: true, Newest: true}: "[5 4]",
			} {
				assert.Equal(t, want, seqsUntilError(t, s, "g", r), "%+v", r)
			}
			for q, want := range map[savepoint.Query]string{
				{ID: "g"}:                                     "[removed]",
				{ID: "g", Newest: true}:                       "[removed]",
				{ID: "g", Newest: true, Limit: 2}:             "[5 4 removed]",
				{ID: "g", InFile: true, Limit: 1}:             "[4 5]",
				{ID: "g", InFile: true, Newest: true}:         "[5 4]",
				{ID: "g", Since: began}:                       "[removed]",
				{ID: "g", Since: began.Add(time.Microsecond)}: "[4 5]",
				{ID: "g", Until: began}:                       "[removed]",
				{ID: "g", Until: began.Add(-time.Second)}:     "[]",
			} {
				assert.Equal(t, want, seqsOfPages(t, s, q), "%+v", q)
			}

			all := dbtest.Succeeds[*analysis.Report](t)(analysis.All(t.Context(), s, analysis.Options{}))
			assert.Equal(t, []int{2, 1}, []int{all.Records, all.Lost})
			late := dbtest.Succeeds[*analysis.Report](t)(analysis.All(t.Context(), s, analysis.Options{Since: clock.Now()}))
			assert.Equal(t, []int{2, 0}, []int{late.Records, late.Lost})

			if a != nil {
				dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
				assert.Equal(t, "[1 2 3 4 5]", seqsUntilError(t, s, "g", savepoint.EventRange{}))
			}
		})
	}
}

// A fork lacks nothing until it is compacted itself, and an import keeps that difference.
func TestRemovedRecords_ForksAndImports(t *testing.T) {
	path := dbtest.NewPath(t)
	check := func(s *savepoint.Store[ledger.State]) {
		assert.Equal(t, "[3 4]", seqsUntilError(t, s, "fork", savepoint.EventRange{}))
		assert.Equal(t, "[4 3]", seqsOfPages(t, s, savepoint.Query{ID: "fork", Newest: true}))
		assert.Equal(t, "[removed]", seqsUntilError(t, s, "compacted", savepoint.EventRange{}))
		assert.Equal(t, "[removed]", seqsOfPages(t, s, savepoint.Query{ID: "compacted"}))
	}
	dbtest.WithKind(t, path, savepoint.Options{}, ledger.Kind(0), func(s *savepoint.Store[ledger.State]) {
		ledger.Write(t, s, "g", 1, 2)
		for _, id := range []string{"fork", "compacted"} {
			dbtest.Must(t)(s.Fork(t.Context(), "g", savepoint.Latest(), id))
			ledger.Write(t, s, id, 3, 3)
		}
		dbtest.Must(t)(s.Compact(t.Context(), "compacted", savepoint.Latest()))
		check(s)
	})
	dbtest.WithKind(t, dbtest.Reimport(t, path, ledger.Kind(0)), savepoint.Options{}, ledger.Kind(0), check)
}

// patchyArchive cannot read the segment that ends at a seq.
type patchyArchive struct {
	archive.Archive
	failsAt uint64
}

func (a *patchyArchive) Get(ctx context.Context, kind, id string, to uint64, digest string) (*archive.Segment, error) {
	if to == a.failsAt {
		return nil, errors.New("the archive is down")
	}
	return a.Archive.Get(ctx, kind, id, to, digest)
}

// Wherever Unarchive stops, a reader of the feed is told of the records that are still missing, even
// after a restart.
func TestUnarchive_AFailureHidesNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "games.db")
		a := &patchyArchive{Archive: dbtest.NewShelf()}
		with := func(fn func(*savepoint.Store[ledger.State])) {
			dbtest.WithKind(t, path, savepoint.Options{Archive: a}, ledger.Kind(0), fn)
		}
		readFork := func(s *savepoint.Store[ledger.State]) (records int, told bool) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for rec, err := range s.DB().Feed(ctx, 0) {
				told = told || errors.Is(err, savepoint.ErrCompacted)
				if err == nil && rec.ID == "fork" {
					records++
				}
			}
			return records, told
		}
		with(func(s *savepoint.Store[ledger.State]) {
			ledger.Write(t, s, "g", 1, 2)
			dbtest.Must(t)(s.Fork(t.Context(), "g", savepoint.Latest(), "fork"))
			ledger.Write(t, s, "fork", 3, 9)
			for _, seq := range []uint64{4, 6, 8} {
				dbtest.Must(t)(s.Compact(t.Context(), "fork", savepoint.AtSeq(seq)))
			}
			dbtest.Must(t)(s.DB().Vacuum(t.Context()))
		})
		for _, a.failsAt = range []uint64{8, 6, 4, 0} {
			check := func(s *savepoint.Store[ledger.State]) {
				records, told := readFork(s)
				assert.Equal(t, a.failsAt > 0, told, "a failure at %d", a.failsAt)
				assert.Equal(t, a.failsAt == 0, records == 8, "a failure at %d", a.failsAt)
			}
			with(func(s *savepoint.Store[ledger.State]) {
				readFork(s)
				_, err := s.Unarchive(t.Context(), "fork")
				assert.Equal(t, a.failsAt > 0, err != nil)
				check(s)
			})
			with(check)
		}
	})
}
