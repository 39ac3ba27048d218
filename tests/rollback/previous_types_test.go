//go:build slow

package rollback_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
)

// This file tests what the previous release leaves of the past of a release with another registered
// type. Only the newer shelf can hold a goblet.
type (
	oldAward interface{ isOld() }
	newAward interface{ isNew() }
	rosette  struct{}
	goblet   struct{ Size int }

	shelf[A any] struct {
		Owner string
		Award A
	}
	awarded[A any] struct{ To string }
)

// A laterShelf is a shelf of a release with another field.
type laterShelf struct {
	Owner string
	Award newAward
	Added int
}

type awardedLater struct{ To string }

func (e awardedLater) Apply(s *laterShelf, _ sp.Meta) error {
	s.Owner, s.Award = e.To, goblet{1}
	return nil
}

func (rosette) isOld() {}
func (rosette) isNew() {}
func (goblet) isNew()  {}

func init() {
	sp.RegisterType("rosette", rosette{})
	sp.RegisterType("goblet", goblet{})
}

func (e awarded[A]) Apply(s *shelf[A], _ sp.Meta) error {
	s.Owner = e.To
	s.Award, _ = any(goblet{1}).(A)
	return nil
}

func shelfKind[A any]() sp.Kind[shelf[A]] {
	return sp.Kind[shelf[A]]{Name: "shelf", Events: sp.Events[shelf[A]]{"awarded": awarded[A]{}}, Unrecorded: true}
}

// shelfRolledBack returns the path of a file in which record 3 of "g" hands a goblet back.
func shelfRolledBack(t *testing.T, newer sp.Kind[shelf[newAward]]) string {
	path := shortPath(t)
	games := served(t, path, newer)
	must(games.Save(t.Context(), "g", shelf[newAward]{"Mirabel", goblet{2}}))
	must(games.Append(t.Context(), "g", awarded[newAward]{"Zebulon"}))
	rollBack(t, path, cli.Kind(shelfKind[oldAward]()))
	require.NoError(t, games.DB().Close())
	return path
}

func TestPrevious_RedactKeepsThePastReadable(t *testing.T) {
	ctx, path := t.Context(), shelfRolledBack(t, shelfKind[newAward]())
	old := served(t, path, shelfKind[oldAward]())
	must(old.Append(ctx, "g", awarded[oldAward]{}))
	require.NoError(t, old.Redact(ctx, "g", []uint64{1}, func(r *sp.Record[shelf[oldAward]]) error {
		r.Event = &sp.Replaced[shelf[oldAward]]{}
		return nil
	}))
	require.NoError(t, old.DB().Close())

	st, err := served(t, path, shelfKind[newAward]()).At(ctx, "g", sp.AtSeq(2))
	require.NoError(t, err)
	require.Equal(t, "Zebulon", st.Value.Owner)
}

func TestPrevious_CompactKeepsWhatWasHandedBack(t *testing.T) {
	newer := shelfKind[newAward]()
	newer.Version = v2
	newer.Migrations = []sp.Migration{{From: v1, To: v2, Up: unchanged, Down: unchanged}}
	ctx, path := t.Context(), shelfRolledBack(t, newer)
	db := must(sp.Open(path, &sp.Options{Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler)}))
	defer db.Close()
	old := must(sp.Register(db, shelfKind[oldAward]()))
	must(old.Append(ctx, "g", awarded[oldAward]{"Zebulon"}))
	must(old.Compact(ctx, "g", sp.AtSeq(3)))
	must(old.Unarchive(ctx, "g"))
	require.NoError(t, db.Close())

	require.Equal(t, goblet{1}, must(served(t, path, newer).At(ctx, "g", sp.AtSeq(3))).Value.Award)
}

// The previous release copies a past state without its goblet. An export does not say which types
// that release had, yet the copy is no sign of a changed rule. Any other difference still is.
func TestPrevious_ImportOfACopyThatLacksAType(t *testing.T) {
	newer := shelfKind[newAward]()
	ctx, path := t.Context(), shelfRolledBack(t, newer)
	old := served(t, path, shelfKind[oldAward]())
	must(old.Recover(ctx, "g", sp.RecoverOptions{To: sp.AtSeq(2)}))
	require.NoError(t, old.DB().Close())

	newer.Strategy = sp.EventSourced // No snapshot separates the state from its copy.
	run := func(in string, args ...string) string {
		var out, log bytes.Buffer
		require.Zero(t, cli.Run(ctx, args, strings.NewReader(in), &out, &log, cli.Kind(newer)), "%s", &log)
		return out.String()
	}
	readImported := func(lines string) (sp.State[shelf[newAward]], error) {
		to := shortPath(t)
		run(lines, "import", to, "-")
		return open(t, to, newer).At(ctx, "g", sp.AtSeq(2))
	}
	export := run("", "export", path)
	st, err := readImported(export)
	require.NoError(t, err)
	require.Equal(t, goblet{1}, st.Value.Award)

	to := shortPath(t)
	run(export, "import", to, "-")
	later := sp.Kind[laterShelf]{Name: "shelf", Events: sp.Events[laterShelf]{"awarded": awardedLater{}}, Unrecorded: true, Strategy: sp.EventSourced}
	games := open(t, to, later)
	_, err = games.At(ctx, "g", sp.AtSeq(2))
	require.NoError(t, err, "after a change of the schema")
	require.NoError(t, games.Redact(ctx, "g", []uint64{2}, func(r *sp.Record[laterShelf]) error {
		r.Event = awardedLater{"erased"}
		return nil
	}))
	past, err := games.At(ctx, "g", sp.AtSeq(2))
	require.NoError(t, err, "after a redaction")
	require.Equal(t, laterShelf{Owner: "erased", Award: goblet{1}}, past.Value)

	_, err = readImported(strings.Replace(export, `null,"Owner":"Zebulon"`, `null,"Owner":"Mirabel"`, 1))
	require.ErrorIs(t, err, sp.ErrNoPoint, "another field differs")
	_, err = readImported(strings.Replace(export, ", for the previous release", "", 1))
	require.ErrorIs(t, err, sp.ErrNoPoint, "no rollback explains the loss")
}

// A redaction by the previous release drops the goblet from the state that was handed back. An
// export does not say so, and that state then contradicts the move before it.
func TestPrevious_ImportOfARedactedStateThatLacksAType(t *testing.T) {
	newer := shelfKind[newAward]()
	newer.Strategy = sp.EventSourced
	ctx, path := t.Context(), shelfRolledBack(t, newer)
	old := served(t, path, shelfKind[oldAward]())
	require.NoError(t, old.Redact(ctx, "g", []uint64{2}, func(r *sp.Record[shelf[oldAward]]) error {
		r.Event = awarded[oldAward]{"erased"}
		return nil
	}))
	require.NoError(t, old.DB().Close())
	games := served(t, path, newer)
	require.Equal(t, "erased", must(games.At(ctx, "g", sp.AtSeq(2))).Value.Owner)
	latest := must(games.Load(ctx, "g")).Value
	require.NoError(t, games.DB().Close())

	games = open(t, reimported(t, path, cli.Kind(newer)), newer)
	require.Equal(t, latest, must(games.Load(ctx, "g")).Value)
	_, err := games.At(ctx, "g", sp.AtSeq(2))
	require.ErrorIs(t, err, sp.ErrNoPoint)
}
