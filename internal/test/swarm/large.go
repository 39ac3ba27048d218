package swarm

import (
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/report"
)

// largeFile is the name of a database that is opened without checking all pages.
const largeFile = "large.db"

func init() {
	boltbridge.IsLarge = func(path string) bool { return filepath.Base(path) == largeFile }
}

// opStreak makes a state large, and then plays enough moves to get past the first calls, which the
// library checks more thoroughly. Later moves may skip normalization.
func (w *world) opStreak(n name) {
	w.write(w.newAppend(n, move{Name: "pad", N: 17_000 + w.rng.Int64N(4000)}, true))
	w.whileRetaining(func() {
		for i := range 20 + w.rng.IntN(20) {
			mv := move{Name: "join", Who: anonymous}
			if w.sometimes("misdeclared", 6) && i > 16 {
				mv = move{Name: "stamp"}
			}
			w.write(w.newAppend(n, mv, !w.sometimes("go", 2)))
			if w.chance(8) {
				w.awaitWatchers()
			}
		}
	})
	w.followRetention()
	w.use("streak")
	if w.Normalized && !w.keeps(n) {
		w.use("normalized")
	}
}

// zoned makes Kind.Normalized false, in a way that shows in the state. The model cannot know which
// walks are skipped, so it ignores zoned. Verify compares it between the live state and replays.
type zoned struct {
	Stamp time.Time
	Seen  int // the number of moves that found Stamp not normalized
}

func (z *zoned) apply(mv move, now time.Time) {
	if z.Stamp.Location() != time.UTC {
		z.Seen++
	}
	if mv.Name == "stamp" {
		z.Stamp = now.In(time.FixedZone("east", 3600))
	}
}

// zonedOf returns the zoned in a pointer to the state of any version.
func zonedOf(state any) *zoned {
	return &reflect.ValueOf(state).Elem().FieldByName("Index").Addr().Interface().(*index).Zoned
}

// coreOf returns the core in a pointer to the state of any version.
func coreOf(state any) *core {
	return reflect.ValueOf(state).Elem().FieldByName("Core").Addr().Interface().(*core)
}

// stamped reports whether the log contains the move "stamp".
func (m *machine) stamped() bool {
	for seq := m.Base + 1; seq <= m.seq(); seq++ {
		if m.record(seq).Move.Name == "stamp" {
			return true
		}
	}
	return false
}

// misdeclared reports whether the move "stamp" explains a reason of DB.Health.
func (w *world) misdeclared(r report.HealthReason) bool {
	return w.on("misdeclared") && strings.Contains(r.Text, warnNotNormalized)
}
