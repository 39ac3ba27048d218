package savepoint

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
)

type purse struct{ Coins int }

type earn struct{ Coins int }

func (e earn) Apply(p *purse, _ Meta) error { p.Coins += e.Coins; return nil }

// keptOpen is an engine that outlives its database.
type keptOpen struct{ *memory.Engine }

func (keptOpen) Close() error { return nil }

// A base among the records of an older version must be a stored snapshot. The result must not
// depend on whether the first segment contains one.
func TestCompact_OlderRecordsInSegments(t *testing.T) {
	normal := segmentBytes
	t.Cleanup(func() { segmentBytes = normal })
	for _, segmentBytes = range []int{normal, 64} {
		eng := keptOpen{memory.New()}
		play := func(k Kind[purse], moves int) (*DB, *Store[purse]) {
			db, err := Open("", &Options{Engine: eng})
			require.NoError(t, err)
			k.Name = "purse"
			k.Events = Events[purse]{"earn": earn{}}
			k.Strategy = EventSourced
			s, err := Register(db, k)
			require.NoError(t, err)
			for range moves {
				_, err := s.Append(t.Context(), "p", earn{1})
				require.NoError(t, err)
			}
			return db, s
		}
		db, _ := play(Kind[purse]{Version: V(1, 0, 0)}, 30)
		require.NoError(t, db.Close())

		same := func(d Doc) (Doc, error) { return d, nil }
		db, s := play(Kind[purse]{Version: V(2, 0, 0), Migrations: []Migration{{From: V(1, 0, 0), To: V(2, 0, 0), Up: same}}}, 5)
		rep, err := s.Compact(t.Context(), "p", AtSeq(34))
		require.NoError(t, err)
		require.EqualValues(t, 34, rep.Base, "with segments of %d bytes", segmentBytes)
		require.NoError(t, db.Close())
	}
}
