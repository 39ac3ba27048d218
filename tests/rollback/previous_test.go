package rollback_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests the command rollback. The previous release plays with a pot. The next one has a
// jackpot, a move that doubles the pot, a bet that counts twice, and two more phases.
type (
	pot struct {
		Stage string
		Chips int
	}
	jackpot struct {
		Stage          string
		Chips, Jackpot int
	}
	bet struct {
		N     int
		Stage string
	}
	richBet struct {
		N     int
		Stage string
	}
	doubled struct{ Stage string }
)

func (e bet) Apply(p *pot, _ sp.Meta) error {
	if e.N > 100 {
		return errors.New("the bet is too high")
	}
	p.Stage, p.Chips = e.Stage, p.Chips+e.N
	return nil
}

func (e richBet) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips, p.Jackpot = e.Stage, p.Chips+2*e.N, p.Jackpot+1
	return nil
}

func (e doubled) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips = e.Stage, 2*p.Chips
	return nil
}

func potKind(strategy sp.Strategy) sp.Kind[pot] {
	return sp.Kind[pot]{Name: "pot", Strategy: strategy, Events: sp.Events[pot]{"bet": bet{}}, Unrecorded: true,
		Phase: func(p *pot) string { return p.Stage }, Legal: map[string][]string{"": {"over"}}, Final: []string{"over"}}
}

// jackpotKind has a migration if version is a major one.
func jackpotKind(strategy sp.Strategy, version sp.Version) sp.Kind[jackpot] {
	k := sp.Kind[jackpot]{Name: "pot", Version: version, Strategy: strategy, Events: sp.Events[jackpot]{"bet": richBet{}, "doubled": doubled{}}, Unrecorded: true,
		Phase: func(p *jackpot) string { return p.Stage }, Final: []string{"over", "folded"},
		Legal: map[string][]string{"": {"over", "overtime", "folded"}, "overtime": {"over"}}}
	if version.Major > 1 {
		k.Migrations = []sp.Migration{{From: v1, To: version,
			Up:   func(d sp.Doc) (sp.Doc, error) { return d, nil },
			Down: func(d sp.Doc) (sp.Doc, error) { return d, nil }}} // It passes the jackpot on.
	}
	return k
}

// shortPath returns the path of a new file, which leaves room for the admin socket.
func shortPath(t *testing.T) string {
	dir := must(os.MkdirTemp("", "back"))
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "games.db")
}

// openServed opens a file as a server with an admin socket does.
func openServed(t *testing.T, path string) *sp.DB {
	db := must(sp.Open(path, &sp.Options{Admin: true, Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { db.Close() })
	return db
}

func served[S any](t *testing.T, path string, k sp.Kind[S]) *sp.Store[S] {
	t.Helper()
	s, err := sp.Register(dbtest.AcceptRules(openServed(t, path)), k)
	require.NoError(t, err)
	return s
}

// command runs a command in a binary with some kinds, and returns its output without line breaks.
func command(t *testing.T, status int, args []string, kinds ...cli.Option) string {
	t.Helper()
	var out strings.Builder
	require.Equal(t, status, cli.Run(t.Context(), args, strings.NewReader(""), &out, &out, kinds...), "%v: %s", args, &out)
	return strings.Join(strings.Fields(out.String()), " ")
}

func rollBack(t *testing.T, path string, kinds ...cli.Option) string {
	t.Helper()
	return command(t, 0, []string{"rollback", path, "-yes"}, kinds...)
}

func rehearse(t *testing.T, status int, path string, kinds ...cli.Option) string {
	t.Helper()
	return command(t, status, []string{"rehearse", path}, kinds...)
}

// requireSound checks that a running release has no complaint about its games.
func requireSound[S any](t *testing.T, games *sp.Store[S], ids ...string) {
	t.Helper()
	require.NoError(t, games.DB().Rehearse(t.Context()))
	for _, id := range ids {
		rep, err := games.Verify(t.Context(), id)
		require.NoError(t, err, id)
		require.Empty(t, rep.Divergences, id)
	}
	for _, reason := range games.DB().Health().Reasons {
		require.Equal(t, "write_latency", reason.What, reason.Text) // The host may be busy.
	}
}

func TestPrevious_EveryChange(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		for _, version := range []sp.Version{v1, sp.V(1, 1, 0), v2} {
			t.Run(fmt.Sprint(strategy, " ", version), func(t *testing.T) {
				long.Sample(t, strategy == sp.Hybrid && version == v2)
				t.Parallel()
				everyChange(t, potKind(strategy), jackpotKind(strategy, version))
			})
		}
	}
}

func everyChange(t *testing.T, previous sp.Kind[pot], newer sp.Kind[jackpot]) {
	ctx, path := t.Context(), shortPath(t)
	old := served(t, path, previous)
	must(old.Save(ctx, "played", pot{}))
	require.NoError(t, old.DB().Close())

	games := served(t, path, newer)
	cups := must(sp.Register(games.DB(), sp.Kind[pot]{Name: "cup"}))
	must(games.Append(ctx, "played", richBet{N: 500}))
	must(games.Append(ctx, "idle", richBet{N: 1}))
	must(games.Append(ctx, "finished", richBet{N: 1}))
	must(games.Append(ctx, "finished", doubled{"over"}))
	must(games.Append(ctx, "folded", richBet{1, "folded"}))
	must(games.Append(ctx, "deleted", doubled{}))
	must(games.Delete(ctx, "deleted"))
	assert.Contains(t, rehearse(t, 1, path, cli.Kind(previous)), `run "rollback <file.db>" with this binary`)
	out := rollBack(t, path, cli.Kind(previous))
	for _, want := range []string{"no field for Jackpot", "lacks the event doubled", "lacks the phase folded", `lacks the kind "cup"`} {
		assert.Contains(t, out, want)
	}
	assert.Equal(t, newer.Version == v2, strings.Contains(out, "Down leaves Jackpot"), out)

	must(games.Append(ctx, "played", doubled{"overtime"})) // Play continues, even into what is unused so far.
	must(cups.Save(ctx, "spring", pot{Chips: 7}))
	require.Equal(t, jackpot{"overtime", 2000, 1}, must(games.Load(ctx, "played")).Value)
	assert.NotContains(t, rehearse(t, 0, path, cli.Kind(previous)), "warning")
	killed := dbfile.Copied(t, path)
	require.NoError(t, games.DB().Close())

	db := openServed(t, killed)
	_, err := sp.Register(db, previous)
	require.ErrorContains(t, err, `run "rollback <file.db>" with this binary while the newer release is running`)
	require.NoError(t, db.Close())
	games = served(t, killed, newer)
	rollBack(t, killed, cli.Kind(previous))
	require.NoError(t, games.DB().Close())

	for _, path := range []string{killed, path} {
		for range 2 { // The consent outlasts a write and a restart.
			old = served(t, path, previous)
			for id, want := range map[string]pot{"played": {"overtime", 2000}, "idle": {"", 2}, "finished": {"over", 4}, "folded": {"folded", 2}} {
				got, err := old.Load(ctx, id)
				require.NoError(t, err, id)
				require.Equal(t, want, got.Value, id)
			}
			_, err := old.Load(ctx, "deleted")
			require.ErrorIs(t, err, sp.ErrDeleted)
			must(old.Append(ctx, "new", bet{N: 1}))
			requireSound(t, old, "played", "idle", "finished")
			require.NoError(t, old.DB().Close())
		}
	}

	old = served(t, path, previous)
	must(old.Append(ctx, "played", bet{1, ""})) // Legal does not know the phase that it leaves.
	must(old.Append(ctx, "deleted", bet{N: 3}))
	require.NoError(t, old.Purge(ctx, "new")) // The next release has not corrected its rule.
	require.NoError(t, old.Purge(ctx, "deleted"))
	corrected := newer
	corrected.Events = sp.Events[jackpot]{"bet": successorBet{}, "doubled": doubled{}}
	if newer.Version != v1 {
		corrected.Version.Minor++
	}
	rehearse(t, 0, path, cli.Kind(corrected), cli.Kind(sp.Kind[pot]{Name: "cup"}))
	killed = dbfile.Copied(t, path)
	require.NoError(t, old.DB().Close())

	for _, path := range []string{killed, path} {
		games = served(t, path, corrected)
		cups = must(sp.Register(games.DB(), sp.Kind[pot]{Name: "cup"}))
		assert.Equal(t, 7, must(cups.Load(ctx, "spring")).Value.Chips)
		assert.Equal(t, jackpot{"", 2001, 0}, must(games.Load(ctx, "played")).Value, "the previous release has written to it")
		assert.Equal(t, jackpot{"", 2, 1}, must(games.Load(ctx, "idle")).Value)
		must(games.Append(ctx, "idle", doubled{}))
		requireSound(t, games, "played", "idle", "finished")
		require.NoError(t, games.DB().Close())
		_, err := sp.Register(openServed(t, path), previous)
		require.Error(t, err, "the consent has ended")
	}
}

// successorBet is a correctedBet that keeps the rule of the withdrawn versions.
type successorBet richBet

func (e successorBet) Apply(p *jackpot, m sp.Meta) error {
	if m.Version == sp.V(1, 1, 0) || m.Version == v2 {
		return richBet(e).Apply(p, m)
	}
	return correctedBet(e).Apply(p, m)
}

type correctedBet richBet

func (e correctedBet) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips = e.Stage, p.Chips+e.N
	return nil
}

// played returns a running newer release with one game.
func played(t *testing.T, version sp.Version) (*sp.Store[jackpot], string) {
	path := shortPath(t)
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(t.Context(), "g", bet{}))
	require.NoError(t, old.DB().Close())
	games := served(t, path, jackpotKind(sp.Hybrid, version))
	must(games.Append(t.Context(), "g", richBet{N: 1}))
	must(games.Append(t.Context(), "g", doubled{}))
	return games, path
}

// requireNotRolledBack checks that moves are not converted, and that the previous release is kept out.
func requireNotRolledBack(t *testing.T, games *sp.Store[jackpot]) {
	t.Helper()
	rehearse(t, 1, games.DB().Path(), cli.Kind(potKind(sp.Hybrid)))
	must(games.Append(t.Context(), "g", richBet{}))
	seq := must(games.Load(t.Context(), "g")).Seq
	require.Equal(t, seq+1, must(games.Append(t.Context(), "g", richBet{})).Seq)
}

func TestPrevious_AsksFirst(t *testing.T) {
	games, path := played(t, v1)
	seq := must(games.Load(t.Context(), "g")).Seq
	assert.Contains(t, command(t, 2, []string{"rollback", path}, cli.Kind(potKind(sp.Hybrid))), "Jackpot")
	assert.Contains(t, command(t, 0, []string{"rollback", path, "-dry-run"}, cli.Kind(potKind(sp.Hybrid))), "Jackpot")
	assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}), "contains no kinds")
	assert.Equal(t, seq, must(games.Load(t.Context(), "g")).Seq)
	requireNotRolledBack(t, games)
}

func TestPrevious_Abandoned(t *testing.T) {
	for _, version := range long.Pick([]sp.Version{v2}, []sp.Version{v1, sp.V(1, 1, 0), v2}) {
		games, path := played(t, version)
		rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
		assert.Contains(t, rollBack(t, path, cli.Kind(potKind(sp.Hybrid))), "0 machines prepared")
		command(t, 0, []string{"migrate", path, "-yes"})
		assert.Equal(t, jackpot{"", 4, 1}, must(games.Load(t.Context(), "g")).Value)
		requireNotRolledBack(t, games)

		rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
		require.NoError(t, games.DB().Close())
		games = served(t, path, jackpotKind(sp.Hybrid, version))
		must(games.Append(t.Context(), "g", richBet{}))
		assert.Equal(t, jackpot{"", 4, 4}, must(games.Load(t.Context(), "g")).Value)
		requireNotRolledBack(t, games)
	}
}

// An application may call Migrate at every start.
func TestPrevious_KeepsItsConsentInMigrate(t *testing.T) {
	games, path := played(t, v1)
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	for range 2 {
		old := served(t, path, potKind(sp.Hybrid))
		must(old.Migrate(t.Context(), sp.MigrateOptions{}))
		require.NoError(t, old.DB().Close())
	}
}

func TestPrevious_SecondKindFails(t *testing.T) {
	for name, failsAt := range map[string]int{"in the dry run": 1, "in the trial": 2, "in the write": 3} {
		t.Run(name, func(t *testing.T) {
			games, path := played(t, v1)
			calls, second := 0, jackpotKind(sp.Hybrid, v2)
			second.Name, second.Migrations[0].Down = "second", func(d sp.Doc) (sp.Doc, error) {
				if calls++; calls == failsAt {
					return nil, errors.New("no way down")
				}
				return d, nil
			}
			must(must(sp.Register(games.DB(), second)).Append(t.Context(), "g", richBet{}))
			previous := potKind(sp.Hybrid)
			previous.Name = "second"
			assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}, cli.Kind(potKind(sp.Hybrid)), cli.Kind(previous)), "no way down")
			requireNotRolledBack(t, games)
		})
	}
}

// The newer release has not stored its types yet, but the rollback's own records do.
func TestPrevious_BeforeTheFirstMove(t *testing.T) {
	path := shortPath(t)
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(t.Context(), "g", bet{N: 1}))
	require.NoError(t, old.DB().Close())
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	assert.Contains(t, rehearse(t, 0, path, cli.Kind(potKind(sp.Hybrid))), `warning: pot: this release lacks the event "doubled", Jackpot`)
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	must(games.Append(t.Context(), "g", doubled{}))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 2, must(served(t, path, potKind(sp.Hybrid)).Load(t.Context(), "g")).Value.Chips)
}

// The server's copy for a rehearsal has no finished games.
func TestPrevious_RehearsalAgreesWithTheStart(t *testing.T) {
	path, previous := shortPath(t), jackpotKind(sp.Hybrid, v1)
	previous.Events = sp.Events[jackpot]{"bet": richBet{}}
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	must(games.Append(t.Context(), "in play", richBet{}))
	assert.Contains(t, rehearse(t, 0, path, cli.Kind(previous)), `lacks the event "doubled"`)
	must(games.Append(t.Context(), "finished", doubled{"over"}))
	assert.Contains(t, rehearse(t, 1, path, cli.Kind(previous)), `1 record of event "doubled"`)
}

func TestPrevious_ClosedFile(t *testing.T) {
	games, path := played(t, v1)
	must(games.Append(t.Context(), "h", richBet{N: 1}))
	killed := dbfile.Copied(t, path)
	require.NoError(t, games.DB().Close())

	assert.NotContains(t, rollBack(t, path, cli.Kind(potKind(sp.Hybrid))), "will not load")
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(t.Context(), "h", bet{N: 1}))
	assert.Equal(t, 4, must(old.Load(t.Context(), "g")).Value.Chips)
	afterMove := dbfile.Copied(t, path)
	newer := served(t, afterMove, jackpotKind(sp.Hybrid, v1))
	assert.Equal(t, 1, must(newer.DB().RecoverAll(t.Context(), sp.RecoverAllOptions{AcceptReplays: true})).Recovered)
	assert.Equal(t, 1, must(newer.Load(t.Context(), "h")).Value.Jackpot, "only that of the last bet")

	out := rollBack(t, killed, cli.Kind(potKind(sp.Hybrid)))
	assert.Contains(t, out, `1 machine will not load, because this release lacks a recent move: "g"`)
	assert.Contains(t, out, "In 1 machine, the latest moves will be replayed")
	_, err := served(t, killed, potKind(sp.Hybrid)).Load(t.Context(), "g")
	assert.ErrorIs(t, err, sp.ErrNewer)

	games, path = played(t, v2)
	require.NoError(t, games.DB().Close())
	assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}, cli.Kind(potKind(sp.Hybrid))), "start it and repeat this command")
	games = served(t, path, jackpotKind(sp.Hybrid, v2))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 4, must(served(t, path, potKind(sp.Hybrid)).Load(t.Context(), "g")).Value.Chips)
}

// A second "dicectl rollback" runs the command in the binary that was rolled back.
func TestPrevious_IsNewer(t *testing.T) {
	games, path := played(t, v2)
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	seq := must(old.Load(t.Context(), "g")).Seq
	rollBack(t, path, cli.Kind(jackpotKind(sp.Hybrid, v2)))
	assert.Equal(t, seq, must(old.Load(t.Context(), "g")).Seq)
	rehearse(t, 0, path, cli.Kind(jackpotKind(sp.Hybrid, v2)))
}

func TestPrevious_MinorVersionWithoutDown(t *testing.T) {
	path, newer := shortPath(t), jackpotKind(sp.Hybrid, sp.V(1, 1, 0))
	newer.Migrations = []sp.Migration{{From: v1, To: newer.Version, Up: sp.StructMigration(func(p pot) (jackpot, error) { return jackpot{p.Stage, p.Chips, 10}, nil })}}
	games := served(t, path, newer)
	must(games.Append(t.Context(), "g", richBet{N: 200}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	must(games.Append(t.Context(), "g", doubled{}))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(t.Context(), "g", bet{N: 1}))
	assert.Equal(t, 801, must(old.Load(t.Context(), "g")).Value.Chips)
	requireSound(t, old, "g")
}

// The phase follows from a field that the previous release lacks.
func TestPrevious_PhaseOfANewField(t *testing.T) {
	path, newer := shortPath(t), jackpotKind(sp.Hybrid, v1)
	newer.Phase = func(p *jackpot) string { return []string{"", "overtime"}[p.Jackpot] }
	games := served(t, path, newer)
	must(games.Append(t.Context(), "g", richBet{}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	rehearse(t, 0, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())

	old := served(t, path, potKind(sp.Hybrid))
	assert.Equal(t, map[string]int64{"": 1}, must(old.DB().Kinds(t.Context()))[0].Phases)
	requireSound(t, old, "g")
	rehearse(t, 0, path, cli.Kind(newer))
	require.NoError(t, old.DB().Close())

	games = served(t, path, newer)
	assert.Equal(t, map[string]int64{"overtime": 1}, must(games.DB().Kinds(t.Context()))[0].Phases)
}

func TestPrevious_RefusesWhatItCannotRead(t *testing.T) {
	type renamed struct {
		Stage string
		Coins int `msgpack:"Coins,alias:Chips"`
	}
	type retyped struct {
		Stage []string
		Chips int
	}
	previous := cli.Kind(sp.Kind[pot]{Name: "pot"})
	path := shortPath(t)
	must(served(t, path, sp.Kind[renamed]{Name: "pot"}).Save(t.Context(), "g", renamed{Coins: 1}))
	assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}, previous), "has renamed the field Chips")
	path = shortPath(t)
	must(served(t, path, sp.Kind[retyped]{Name: "pot"}).Save(t.Context(), "g", retyped{}))
	assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}, previous), "nothing was changed")
}

// That some games do not load is a reason to roll back, and must not prevent it.
func TestPrevious_GameThatTheNewerReleaseCannotLoad(t *testing.T) {
	path, faulty := shortPath(t), potKind(sp.Hybrid)
	faulty.Events = sp.Events[pot]{"bet": bet{}, "unlimited": idleMove[pot]{}}
	faulty.Validate = func(p *pot) error {
		if p.Chips == 13 {
			return errors.New("unlucky")
		}
		return nil
	}
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(t.Context(), "unlucky", bet{N: 13}))
	must(old.Append(t.Context(), "lucky", bet{N: 7}))
	require.NoError(t, old.DB().Close())
	games := served(t, path, faulty)
	out := rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	assert.Contains(t, out, `will not be prepared: "unlucky"`)
	assert.Contains(t, out, "1 machine prepared")
	require.NoError(t, games.DB().Close())
	requireSound(t, served(t, path, potKind(sp.Hybrid)), "unlucky", "lucky")
}

// Rebuild in the previous release corrects what the faulty rule has done.
func TestPrevious_Rebuild(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		path := shortPath(t)
		games := served(t, path, jackpotKind(sp.Hybrid, version))
		must(games.Append(t.Context(), "g", richBet{N: 5}))
		must(games.Save(t.Context(), "h", jackpot{Jackpot: 9}))
		must(games.Append(t.Context(), "h", richBet{N: 2}))
		rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
		require.NoError(t, games.DB().Close())
		old := served(t, path, potKind(sp.Hybrid))
		require.Equal(t, 10, must(old.Load(t.Context(), "g")).Value.Chips)
		must(old.Rebuild(t.Context(), "g", sp.RebuildOptions{}))
		assert.Equal(t, 5, must(old.Load(t.Context(), "g")).Value.Chips)

		// In the corrected release it does too, and what was lost stays lost.
		must(old.Append(t.Context(), "h", bet{}))
		require.NoError(t, old.DB().Close())
		corrected := jackpotKind(sp.Hybrid, version)
		corrected.Events["bet"] = correctedBet{}
		games = served(t, path, corrected)
		must(games.Rebuild(t.Context(), "h", sp.RebuildOptions{}))
		assert.Equal(t, jackpot{"", 2, 0}, must(games.Load(t.Context(), "h")).Value)
	}
}

// The previous release must not store what its own rules make of the newer release's moves.
func TestPrevious_Compact(t *testing.T) {
	for _, n := range []int{1, 500} { // It rejects the higher bet.
		ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
		newer := previous
		newer.Events = sp.Events[pot]{"bet": doubleBet{}}
		games := served(t, path, newer)
		must(games.Append(ctx, "g", doubleBet{n, ""}))
		must(games.Append(ctx, "g", doubleBet{n, ""}))
		rollBack(t, path, cli.Kind(previous))
		require.NoError(t, games.DB().Close())
		old := served(t, path, previous)
		must(old.Compact(ctx, "g", sp.AtSeq(1)))
		require.NoError(t, old.DB().Close())
		assert.Equal(t, 2*n, must(served(t, path, newer).At(ctx, "g", sp.AtSeq(1))).Value.Chips)
	}
}

type doubleBet bet

func (e doubleBet) Apply(p *pot, _ sp.Meta) error {
	p.Stage, p.Chips = e.Stage, p.Chips+2*e.N
	return nil
}

// The previous release lacks nothing, so no consent stays, but its Apply rejects a stored move.
func TestPrevious_DeletedGameWithANewRule(t *testing.T) {
	ctx, path, newer := t.Context(), shortPath(t), potKind(sp.EventSourced)
	newer.Events = sp.Events[pot]{"bet": doubleBet{}}
	games := served(t, path, newer)
	must(games.Append(ctx, "g", doubleBet{N: 500}))
	must(games.Delete(ctx, "g"))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.EventSourced))
	_, err := old.Load(ctx, "g")
	require.ErrorIs(t, err, sp.ErrDeleted)
	must(old.Append(ctx, "g", bet{N: 1}))
	require.NoError(t, old.DB().Close())
	assert.Equal(t, 1, must(served(t, path, potKind(sp.EventSourced)).Load(ctx, "g")).Value.Chips)
}

// The faulty release's form of a game that it has never written to must not replace the stored one.
func TestPrevious_UntouchedGame(t *testing.T) {
	type chipless struct{ Stage string }
	for _, strategy := range long.Pick(dbtest.Strategies[:1], dbtest.Strategies) {
		ctx, previous := t.Context(), potKind(strategy)
		faultyRule := potKind(strategy)
		faultyRule.Events = sp.Events[pot]{"bet": doubleBet{}}
		for name, start := range map[string]func(path string) *sp.DB{
			"a changed rule": func(path string) *sp.DB { return served(t, path, faultyRule).DB() },
			"a removed field": func(path string) *sp.DB {
				return served(t, path, sp.Kind[chipless]{Name: "pot", Strategy: strategy, Without: []string{"Chips", "bet.N", "bet.Stage"},
					Events: sp.Events[chipless]{"bet": idleMove[chipless]{}}, Unrecorded: true}).DB()
			},
		} {
			path := shortPath(t)
			old := served(t, path, previous)
			must(old.Append(ctx, "g", bet{N: 5}))
			require.NoError(t, old.DB().Close())
			db := start(path)
			rollBack(t, path, cli.Kind(previous))
			require.NoError(t, db.Close())
			assert.Equal(t, 5, must(served(t, path, previous).Load(ctx, "g")).Value.Chips, "%s, %v", name, strategy)
		}
	}
}

func TestPrevious_ChangedRule(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced} {
		ctx, path, previous := t.Context(), shortPath(t), potKind(strategy)
		newer := previous
		newer.Events = sp.Events[pot]{"bet": doubleBet{}}
		games := served(t, path, newer)
		for range 2 {
			must(games.Append(ctx, "in play", doubleBet{N: 5}))
			must(games.Append(ctx, "unaffected", doubleBet{}))
		}
		must(games.Append(ctx, "finished", doubleBet{500, "over"}))
		assert.Contains(t, rollBack(t, path, cli.Kind(previous)), "Make sure that this is the previous binary")
		require.NoError(t, games.DB().Close())

		old := served(t, path, previous)
		assert.Equal(t, pot{"over", 1000}, must(old.Load(ctx, "finished")).Value)
		requireSound(t, old, "in play", "finished")
		undo := func(id string) error {
			_, err := old.Update(ctx, id, func(m *sp.Machine[pot]) error { return m.RevertTo(sp.BeforeLast()) })
			return err
		}
		assert.NoError(t, undo("unaffected"))
		assert.ErrorIs(t, undo("in play"), sp.ErrNewer, "it would halve the first bet too")
		must(old.Rebuild(ctx, "in play", sp.RebuildOptions{}))
		assert.NoError(t, undo("in play"))
		assert.Equal(t, 5, must(old.Load(ctx, "in play")).Value.Chips)
	}
}

// The release that serves must still start, whatever happens after the command.
func TestPrevious_StartsAgain(t *testing.T) {
	ctx := t.Context()
	games, path := played(t, v1)
	must(games.Append(ctx, "h", richBet{0, "overtime"}))
	must(games.Append(ctx, "h", richBet{0, "over"}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	head := must(old.Update(ctx, "h", func(m *sp.Machine[pot]) error { return m.RevertTo(sp.BeforeLast()) }))
	require.Equal(t, "overtime", head.Phase)
	require.NoError(t, old.DB().Close())
	old = served(t, path, potKind(sp.Hybrid))
	rollBack(t, path, cli.Kind(jackpotKind(sp.Hybrid, v1))) // That deploy does not happen.
	require.NoError(t, old.DB().Close())
	served(t, path, potKind(sp.Hybrid))
}

func TestPrevious_DownIsMissingOrFails(t *testing.T) {
	for version, down := range map[sp.Version]func(sp.Doc) (sp.Doc, error){
		v2:            nil,
		sp.V(1, 1, 0): func(sp.Doc) (sp.Doc, error) { return nil, errors.New("Down fails") },
	} {
		path, newer := shortPath(t), jackpotKind(sp.Hybrid, version)
		newer.Migrations = []sp.Migration{{From: v1, To: version, Up: func(d sp.Doc) (sp.Doc, error) { return d, nil }, Down: down}}
		games := served(t, path, newer)
		if down != nil {
			must(games.Append(t.Context(), "g", richBet{}))
		}
		assert.Contains(t, command(t, 3, []string{"rollback", path, "-yes"}, cli.Kind(potKind(sp.Hybrid))), "Down")
		must(games.Append(t.Context(), "g", richBet{}))
	}
}

func TestPrevious_RebuildInTheCorrectedMajorVersion(t *testing.T) {
	games, path := played(t, v2)
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	corrected := jackpotKind(sp.Hybrid, v2)
	corrected.Events["bet"] = correctedBet{}
	games = served(t, path, corrected)
	must(games.Rebuild(t.Context(), "g", sp.RebuildOptions{}))
	assert.Equal(t, 2, must(games.Load(t.Context(), "g")).Value.Chips)
}

// The previous release cannot read the start of this game, and must not make a base of a stand-in.
func TestPrevious_CompactsADeletedGame(t *testing.T) {
	ctx, path, previous := t.Context(), shortPath(t), potKind(sp.EventSourced)
	games := served(t, path, jackpotKind(sp.EventSourced, v2))
	must(games.Append(ctx, "g", richBet{N: 1}))
	must(games.Delete(ctx, "g"))
	rollBack(t, path, cli.Kind(previous))
	require.NoError(t, games.DB().Close())

	old := served(t, path, previous)
	must(old.Save(ctx, "g", pot{Chips: 7}))
	must(old.Delete(ctx, "g"))
	_, err := old.Compact(ctx, "g", sp.Latest())
	require.NoError(t, err)
}

// A Rebuild that finds nothing to correct is not a write, and a later one keeps a loss.
func TestPrevious_RebuildKeepsValuesAndLosses(t *testing.T) {
	ctx, path, newer := t.Context(), shortPath(t), jackpotKind(sp.Hybrid, v1)
	games := served(t, path, newer)
	for _, id := range []string{"idle", "undone"} {
		must(games.Save(ctx, id, jackpot{Chips: 1, Jackpot: 5}))
		must(games.Append(ctx, id, richBet{}))
	}
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())

	old := served(t, path, potKind(sp.Hybrid))
	must(old.Rebuild(ctx, "idle", sp.RebuildOptions{}))
	must(old.Update(ctx, "undone", func(m *sp.Machine[pot]) error { return m.RevertTo(sp.AtSeq(1)) }))
	require.NoError(t, old.DB().Close())

	games = served(t, path, newer)
	assert.Equal(t, 6, must(games.Load(ctx, "idle")).Value.Jackpot)
	assert.Zero(t, must(games.Rebuild(ctx, "undone", sp.RebuildOptions{})).Rebuilt)
}

func TestPrevious_FirstGameAfterTheCommand(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	must(games.Append(ctx, "g", richBet{N: 1}))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 2, must(served(t, path, potKind(sp.Hybrid)).Load(ctx, "g")).Value.Chips)
}
