package invariant_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/invariant"
)

// TestRecorded learns from the 17 rooms that the original Liap Tui server recorded, imported as a
// user would import them.
func TestRecorded(t *testing.T) {
	long.Skip(t, "it needs all rooms")
	events := os.Getenv("SAVEPOINT_RECORDED")
	if events == "" {
		t.Skip("no recorded games: name a file in SAVEPOINT_RECORDED")
	}
	path := filepath.Join(t.TempDir(), "rooms.db")
	var out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"import", path, events, "-map", "../examples/import/liaptui.json"}, nil, &out, &out), &out)
	db, _ := openAt(t, path, document.Kind("room"))
	rules := learn(t, db, "room")
	t.Log(rules)
	assert.Empty(t, check(t, rules, db))
	for _, fact := range []string{
		"`game_context.player_count` is 4",
		"in 'declaration' or 'round_start', the length of `players.*.hand` is 8",
		"`players.*.hand_size` equals the length of `players.*.hand`",
		"`players.*.hand.*` holds at most 2 of 'ADVISOR_BLACK(11)'",
		"at most 1 of 'GENERAL_RED(14)'",
		"at most 5 of 'SOLDIER_RED(2)'",
		"`phase_data.pile_counts.*` adds up to 8",
		"`phase_data.turn_plays.*.piece_count` are 1 to 6",
		"are among `phase_data.declaration_order.*`",
		"`players.*.score` changes only coming from '' or 'turn_results'",
	} {
		assert.Contains(t, rules.String(), fact)
	}

	// With so few rooms, some rules hold by chance. Check the last five rooms against the rules
	// learned from the first twelve.
	early, wrong := must(invariant.Learn(t.Context(), db, "room", savepoint.ListOptions{Limit: 12})), map[string]bool{}
	for _, v := range check(t, early, db) {
		wrong[v.ID] = true
	}
	t.Logf("%d of 5 unseen rooms have false alarms", len(wrong))
}
