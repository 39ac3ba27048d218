package removal_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// The preview of a redaction takes no lock, so each step of retention may overtake it.
func TestRedact_PreviewWhileCompacting(t *testing.T) {
	const moves, lastBase = 100, 80
	for _, archived := range []bool{false, true} {
		for seq, want := range map[uint64]error{lastBase + 1: nil, lastBase - 10: savepoint.ErrCompacted} {
			t.Run(fmt.Sprint(archived, seq), func(t *testing.T) {
				o := savepoint.Options{NoVerify: true}
				if archived {
					o.Archive = archive.Dir(t.TempDir())
				}
				disk, kind := faulty.New(), tally.Plain()
				db, s := tally.OpenFaulty(t, disk, o, kind)
				for range moves {
					tally.Add(t, s, "a", 1)
				}
				base, compacting := uint64(0), false
				disk.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
					if c.Want.Events && !compacting && base < lastBase {
						compacting = true
						base += 2
						dbtest.Must(t)(s.Compact(t.Context(), "a", savepoint.AtSeq(base)))
						compacting = false
					}
					return c.Run()
				}})

				_, err := bridge.Of(db).Repair(t.Context(), repair.Request{
					Op: repair.PreviewRedact, Kind: kind.Name, ID: "a", Seqs: []uint64{seq},
					Redaction: repair.Redaction{Actor: true},
				})
				require.ErrorIs(t, err, want)
				require.NotErrorIs(t, err, savepoint.ErrConflict)
			})
		}
	}
}
