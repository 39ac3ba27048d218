package leaderboard

import (
	"cmp"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"github.com/liap-tui/savepoint"
)

// Names are the names under which a leaderboard is stored. Each leaderboard of a database needs three
// names of its own, so it is easiest to set only Scores, from which the other two then follow.
//
// A new name for Scores starts a new leaderboard, which counts all the games that are still stored.
// That includes the games of erased players, so erase them again. If you have set the other names,
// change them too: old markers would keep games out of new scores, and new markers would add games
// to old scores a second time.
type Names struct {
	// Scores is the kind of the scores. Default "score".
	Scores string
	// Markers is the kind of the markers. Default "marker" if Scores is "score", and otherwise Scores
	// followed by "-marker".
	Markers string
	// Projection is the name for project.Run. Default "leaderboard" if Scores is "score", and
	// otherwise Scores followed by "-leaderboard".
	Projection string
}

const defaultScores = "score"

func (n *Names) withDefaults() Names {
	if n == nil {
		n = new(Names)
	}
	scores := cmp.Or(n.Scores, defaultScores)
	prefix := ""
	if scores != defaultScores {
		prefix = scores + "-"
	}
	return Names{
		Scores:     scores,
		Markers:    cmp.Or(n.Markers, prefix+"marker"),
		Projection: cmp.Or(n.Projection, prefix+"leaderboard"),
	}
}

// claimed holds the names of the leaderboards of each database. Register cannot detect that two of
// them share a kind, because it accepts the same kind twice.
var claimed = struct {
	sync.Mutex
	byDB map[weak.Pointer[savepoint.DB]][]Names
}{byDB: map[weak.Pointer[savepoint.DB]][]Names{}}

// claimNames calls register if the names are free in db, and takes them if that succeeds.
func claimNames(db *savepoint.DB, n Names, register func() error) error {
	if n.Scores == n.Markers {
		return fmt.Errorf("Names.Scores and Names.Markers are both %q: give each kind a name of its own", n.Scores)
	}
	claimed.Lock()
	defer claimed.Unlock()
	key := weak.Make(db)
	for _, other := range claimed.byDB[key] {
		if field, name := n.sharedWith(other); field != "" {
			return fmt.Errorf("another leaderboard of this database uses the name %q: set Names.%s, or share that Board", name, field)
		}
	}
	if err := register(); err != nil {
		return err
	}
	if claimed.byDB[key] == nil {
		runtime.AddCleanup(db, releaseNames, key)
	}
	claimed.byDB[key] = append(claimed.byDB[key], n)
	return nil
}

func releaseNames(key weak.Pointer[savepoint.DB]) {
	claimed.Lock()
	defer claimed.Unlock()
	delete(claimed.byDB, key)
}

// sharedWith returns a field that has the same name in other, or "". Register rejects scores that
// are named like markers, because their types differ.
func (n Names) sharedWith(other Names) (field, name string) {
	switch {
	case n.Scores == other.Scores:
		return "Scores", n.Scores
	case n.Markers == other.Markers:
		return "Markers", n.Markers
	case n.Projection == other.Projection:
		return "Projection", n.Projection
	}
	return "", ""
}
