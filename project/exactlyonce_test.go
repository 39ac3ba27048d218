package project_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/project"
)

// casino is a database with the kinds of the example.
type casino struct {
	*savepoint.DB
	games  *savepoint.Store[Game]
	prizes *savepoint.Store[Prizes]
}

func openCasino(t *testing.T, path string, prizes savepoint.Kind[Prizes]) casino {
	db := openWith(t, path, savepoint.Options{})
	return casino{db, must(savepoint.Register(db, gameKind)), must(savepoint.Register(db, prizes))}
}

// play plays n games that each have a win, an undo, a redo, another undo and a different winner.
// It returns the awards that are due, and the position of the last record.
func (c casino) play(t *testing.T, prefix string, n int) (due []Awarded, last uint64) {
	for i := range n {
		id := fmt.Sprint(prefix, i)
		must(c.games.Append(t.Context(), id, Won{"ann"}))
		for _, p := range []savepoint.Point{savepoint.BeforeLast(), savepoint.BeforeUndo(), savepoint.BeforeLast()} {
			must(c.games.Update(t.Context(), id, func(m *savepoint.Machine[Game]) error { return m.RevertTo(p) }))
		}
		last = must(c.games.Append(t.Context(), id, Won{"bob"})).Pos
		due = append(due, Awarded{id, "ann"}, Awarded{id, ""}, Awarded{id, "ann"}, Awarded{id, ""}, Awarded{id, "bob"})
	}
	return due, last
}

// runUntil runs the example until it has reached a position, and returns all awards in the
// database.
func (c casino) runUntil(t *testing.T, pos uint64) (awards []Awarded) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- runPrizes(ctx, c.prizes) }()
	reach(t, c.DB, "prizes", pos)
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
	for r, err := range c.prizes.Events(t.Context(), "all", savepoint.EventRange{}) {
		if e, ok := must(r, err).Event.(Awarded); ok {
			awards = append(awards, e)
		}
	}
	return awards
}

const (
	childPath = "PROJECT_TEST_PATH"
	childStop = "PROJECT_TEST_STOP_AT"
)

// runChild runs the example, and waits to be killed at the n-th prize for bob. If n is 0, it waits
// after the results of a batch are durable and before Run saves its position.
func runChild(t *testing.T, path string, n int) {
	awaitKill := func() {
		fmt.Println("kill")
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}
	if n == 0 {
		c := openCasino(t, path, prizesKind)
		t.Fatal(project.Run(t.Context(), c.DB, "prizes", func(ctx context.Context, records []savepoint.AnyRecord) error {
			require.NoError(t, award(ctx, c.prizes, records))
			awaitKill()
			return nil
		}, &project.Options{Kinds: []string{"game"}, Batch: 7}))
	}
	k := prizesKind
	k.Validate = func(p *Prizes) error {
		if p.Coins["bob"] == 10*n {
			awaitKill()
		}
		return nil
	}
	t.Fatal(runPrizes(t.Context(), openCasino(t, path, k).prizes))
}

func TestExactlyOnce_Killed(t *testing.T) {
	if path := os.Getenv(childPath); path != "" {
		runChild(t, path, must(strconv.Atoi(os.Getenv(childStop))))
	}
	path := filepath.Join(t.TempDir(), "casino.db")
	c := openCasino(t, path, prizesKind)
	due, last := c.play(t, "g", 60) // more than one batch
	require.NoError(t, c.Close())
	for _, n := range []int{0, 0, 20, 58, 0} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), childPath+"="+path, fmt.Sprint(childStop, "=", n))
		must(child.StdinPipe())
		out := bufio.NewReader(must(child.StdoutPipe()))
		require.NoError(t, child.Start())
		line, _ := out.ReadString('\n')
		require.NoError(t, child.Process.Kill())
		require.Error(t, child.Wait())
		require.Equal(t, "kill\n", line)
	}
	c = openCasino(t, path, prizesKind)
	assert.False(t, c.OpenReport().Clean)
	assert.Equal(t, due, c.runUntil(t, last))
	assert.Equal(t, map[string]int{"ann": 0, "bob": 600}, must(c.prizes.Load(t.Context(), "all")).Value.Coins)
}

func TestExactlyOnce_RestoreAndImport(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	backup, imported := filepath.Join(dir, "backup.db"), filepath.Join(dir, "imported.db")
	c := openCasino(t, filepath.Join(dir, "casino.db"), prizesKind)
	due, last := c.play(t, "early", 2)
	c.runUntil(t, last)
	must(c.BackupFile(ctx, backup))
	_, last = c.play(t, "lost", 2)
	c.runUntil(t, last)

	c = openCasino(t, backup, prizesKind)
	more, last := c.play(t, "late", 3)
	assert.Equal(t, append(due, more...), c.runUntil(t, last))
	require.NoError(t, c.Close())

	var export, output bytes.Buffer
	kinds := []cli.Option{cli.Kind(gameKind), cli.Kind(prizesKind)}
	require.Zero(t, cli.Run(ctx, []string{"export", backup}, nil, &export, &output, kinds...), &output)
	file := filepath.Join(dir, "export.jsonl")
	require.NoError(t, os.WriteFile(file, export.Bytes(), 0o600))
	require.Zero(t, cli.Run(ctx, []string{"import", imported, file}, nil, &output, &output, kinds...), &output)
	c = openCasino(t, imported, prizesKind)
	_, last = c.play(t, "new", 1)
	c.runUntil(t, last)
	assert.Equal(t, map[string]int{"ann": 0, "bob": 60}, must(c.prizes.Load(ctx, "all")).Value.Coins)
}

func TestExactlyOnce_DeletedGameKeepsItsPrize(t *testing.T) {
	c := openCasino(t, savepoint.Memory, prizesKind)
	due, _ := c.play(t, "deleted", 1)
	must(c.games.Delete(t.Context(), "deleted0"))
	more, last := c.play(t, "next", 1)
	assert.Equal(t, append(due, more...), c.runUntil(t, last))
}

func TestRun_Resume(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	db, s := open(t, filepath.Join(dir, "scores.db"))
	common := add(t, s, "m", 0, 1)
	must(db.BackupFile(ctx, filepath.Join(dir, "backup.db")))
	stored := db.PositionText(add(t, s, "m", 20, 30))
	resuming := func(text string, errs ...error) project.Options {
		return project.Options{Resume: func(context.Context) (_ string, err error) {
			if len(errs) > 0 {
				err, errs = errs[0], errs[1:]
			}
			return text, err
		}}
	}

	db, s = open(t, filepath.Join(dir, "backup.db"))
	last := add(t, s, "m", 2, 3, 4) // the same positions again
	p := launch(t, db, resuming(stored), nil)
	other, ok := errors.AsType[*savepoint.HistoryError](p.wait())
	require.True(t, ok)
	assert.Equal(t, common, other.Common)
	assert.Empty(t, p.received())

	p = launch(t, db, resuming(db.PositionText(common), savepoint.ErrUnavailable), nil)
	reach(t, db, "p", last)
	p.stop()
	assert.Equal(t, []int{2, 3, 4}, p.points())

	p = launch(t, db, resuming(""), nil) // The results were lost, regardless of the position that the database saved.
	reach(t, db, "p", add(t, s, "m", 5))
	p.stop()
	assert.Equal(t, upTo(6), p.points())

	assert.ErrorIs(t, launch(t, db, resuming("17"), nil).wait(), savepoint.ErrBadCursor)
	assert.ErrorIs(t, launch(t, db, resuming("", errScore), nil).wait(), errScore)
}

// Without Resume, a projection is told once about a restore or an import.
func TestRun_AnnouncesAnotherTimeline(t *testing.T) {
	for _, imported := range []bool{false, true} {
		ctx, original, copied := t.Context(), filepath.Join(t.TempDir(), "scores.db"), filepath.Join(t.TempDir(), "copy.db")
		var told []uint64
		run := func(db *savepoint.DB, upTo uint64) {
			p := launch(t, db, project.Options{Aside: func(_ savepoint.AnyRecord, err error) error {
				other, ok := errors.AsType[*savepoint.HistoryError](err)
				if !ok {
					return err
				}
				told = append(told, other.Common)
				return nil
			}}, nil)
			reach(t, db, "p", upTo)
			p.stop()
		}
		db, s := open(t, original)
		common := add(t, s, "m", 0, 1)
		run(db, common)
		if imported {
			require.NoError(t, db.Close())
			var lines, out bytes.Buffer
			require.Zero(t, cli.Run(ctx, []string{"export", original}, nil, &lines, &out, cli.Kind(scoreKind())))
			require.Zero(t, cli.Run(ctx, []string{"import", copied}, &lines, &out, &out, cli.Kind(scoreKind())), "%s", &out)
			common = 0
		} else {
			must(db.BackupFile(ctx, copied))
			run(db, add(t, s, "m", 2))
		}
		require.Empty(t, told, "the original is not affected")

		db, _ = open(t, copied) // The first start runs no projection.
		require.NoError(t, db.Close())
		db, s = open(t, copied)
		run(db, add(t, s, "m", 3))
		must(db.Retain(ctx)) // It rewrites what is stored about the projection.
		run(db, add(t, s, "m", 4))
		assert.Equal(t, []uint64{common}, told)
		assert.EqualValues(t, 1, db.Stats().Feeds["p"].Losses)
	}
}
