package cli_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

// TestRedact_Advice checks that the errors for an archived record and for a missing field
// explain what to do.
func TestRedact_Advice(t *testing.T) {
	t.Parallel()
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	within(t, path, purses, func(s *savepoint.Store[purse]) {
		must(s.Append(ctx, "a", paid{Coins: 1}))
		must(s.Compact(ctx, "a", savepoint.Latest()))
		must(s.Save(ctx, "a", purse{Rolls: []int{4}}))
	})
	for _, c := range []struct{ seq, field, wantText string }{
		{"1", "Note", `"compact -undo"`},
		{"2", "Rolls[0", "has no field Rolls[0: the path is malformed"},
		{"2", "Nothing", "has no field Nothing\n"},
		{"3", "Note", "has no record 3"},
	} {
		code, _, errs := withPurses(t, "", "redact", path, "a", c.seq, "-clear", c.field, "-yes")
		assert.NotZero(t, code)
		assert.Contains(t, errs, c.wantText)
	}
	code, _, errs := withPurses(t, "", "redact", path, "a", "2", "-clear", "State.Rolls.0", "-yes")
	assert.Zero(t, code, errs)

	unlogged := purses
	unlogged.Strategy = savepoint.SnapshotOnly
	within(t, path, unlogged, func(s *savepoint.Store[purse]) { must(s.Append(ctx, "b", paid{Coins: 1})) })
	code, _, errs = withPurses(t, "", "redact", path, "b", "1", "-actor", "-yes")
	assert.NotZero(t, code)
	assert.Contains(t, errs, "SnapshotOnly")
	assert.NotContains(t, errs, "compact -undo")

	within(t, path, purses, func(s *savepoint.Store[purse]) { must(s.Fork(ctx, "a", savepoint.Latest(), "copy")) })
	_, _, errs = withPurses(t, "", "redact", path, "copy", "1", "-actor", "-yes")
	assert.Contains(t, errs, "forked")
}

func TestRedact_ActorClearsAllMetadata(t *testing.T) {
	t.Parallel()
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	within(t, path, purses, func(s *savepoint.Store[purse]) {
		must(s.Append(ctx, "a", paid{Coins: 1}, savepoint.By("ann-smith"), savepoint.Key("ann-smith/1")))
		must(s.Mark(ctx, "a", 1, errors.New("ann-smith cheated")))
		must(s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.BeforeError(), Reason: "ann-smith is banned"}))
	})
	assert.Contains(t, exportOf(t, path), "ann-smith")
	code, _, errs := withPurses(t, "", "redact", path, "a", "1", "2", "3", "-actor", "-yes")
	assert.Zero(t, code, errs)
	assert.NotContains(t, exportOf(t, path), "ann-smith")
}
