package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project"
)

// projection is the name under which PlayMatches saves a projection's position.
const projection = "scores"

// Match is the state of a kind that uses the features added in 0.2.0: random numbers, labels,
// timers, undo and projections.
type Match struct {
	Players  []string
	Rolls    []int
	Deadline time.Time
	Timeouts int
}

type (
	seated   struct{ Name string }
	rolled   struct{}
	hurried  struct{ Deadline time.Time }
	timedOut struct{}
)

func (e seated) Apply(s *Match, _ savepoint.Meta) error {
	s.Players = append(s.Players, e.Name)
	return nil
}

func (rolled) Apply(s *Match, m savepoint.Meta) error {
	s.Rolls = append(s.Rolls, m.Rand().IntN(1_000_000_000))
	return nil
}

func (e hurried) Apply(s *Match, _ savepoint.Meta) error {
	s.Deadline = e.Deadline
	return nil
}

func (timedOut) Apply(s *Match, _ savepoint.Meta) error {
	s.Deadline = time.Time{}
	s.Timeouts++
	return nil
}

var matchKind = savepoint.Kind[Match]{
	Name: "match",
	Events: savepoint.Events[Match]{
		"seated": seated{}, "rolled": rolled{}, "hurried": hurried{}, "timed out": timedOut{},
	},
	Unrecorded: true,
	Labels: func(s *Match) (labels []string) {
		for _, name := range s.Players {
			labels = append(labels, "player:"+name)
		}
		return labels
	},
	Timer: func(s *savepoint.State[Match]) (time.Time, savepoint.Event[Match]) {
		return s.Value.Deadline, timedOut{}
	},
}

// HasMatches reports whether the directory of testdata/compat with the given name was written with
// PlayMatches. The two that predate 0.2.0 were not.
func HasMatches(release string) bool { return release != "format-1" && release != "format-2" }

// PlayMatches stores random seeds, labels, a pending timer, two undos that can be redone and the
// position of a projection. CheckMatches verifies them.
func (g *Games) PlayMatches(ctx context.Context) error {
	c := &script{Context: ctx}
	play := func(id string, events ...savepoint.Event[Match]) {
		for _, e := range events {
			c.wrote(storesOf(g).matches.Append(ctx, id, e))
		}
	}
	play("dice", seated{"ann"}, seated{"bob"}, rolled{}, rolled{}, rolled{})
	play("timed", seated{"bob"}, hurried{time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)})
	play("undone", seated{"eve"}, rolled{}, rolled{}, rolled{})
	// Three undos and one redo store both kinds of record, and leave two undos to be redone.
	undo, redo := savepoint.BeforeLast(), savepoint.BeforeUndo()
	for _, p := range []savepoint.Point{undo, undo, undo, redo} {
		c.did("revert", g.revert(ctx, "undone", p))
	}
	play("projected", seated{"ann"})
	c.did("projection", g.projectThrough(ctx, "projected"))
	play("not projected", seated{"zoe"})
	return c.err
}

func (g *Games) revert(ctx context.Context, id string, p savepoint.Point) error {
	_, err := storesOf(g).matches.Update(ctx, id, func(m *savepoint.Machine[Match]) error { return m.RevertTo(p) })
	return err
}

// projectThrough runs the projection until it has saved the position of the match's last record.
func (g *Games) projectThrough(ctx context.Context, id string) error {
	page, err := storesOf(g).matches.Query(ctx, savepoint.Query{ID: id})
	if err != nil {
		return err
	}
	last := page.Records[len(page.Records)-1].Pos
	ignore := func(context.Context, []savepoint.AnyRecord) error { return nil }
	skipCompacted := &project.Options{Aside: func(savepoint.AnyRecord, error) error { return nil }}
	return runUntil(ctx,
		func(ctx context.Context) error { return project.Run(ctx, g.DB, projection, ignore, skipCompacted) },
		func() (bool, error) {
			pos, err := g.DB.FeedPos(ctx, projection)
			return pos >= last, err
		})
}

// runUntil calls run in a goroutine, and cancels it when done returns true or after a minute.
func runUntil(ctx context.Context, run func(context.Context) error, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	for {
		select {
		case err := <-result:
			return fmt.Errorf("stopped early: %w", err)
		case <-time.After(5 * time.Millisecond):
		}
		if ok, err := done(); ok || err != nil {
			cancel()
			<-result
			return err
		}
	}
}

// CheckMatches verifies that everything PlayMatches stored still works. It writes to the database,
// so it succeeds only once. The random numbers themselves are compared through Holds.
func (g *Games) CheckMatches(ctx context.Context) error {
	c := &script{Context: ctx}
	c.did("labels", g.checkLabels(ctx))
	c.did("projection", g.checkProjection(ctx))
	c.did("redo", g.checkRedo(ctx))
	c.did("timer", g.checkTimer(ctx))
	return c.err
}

func (g *Games) checkLabels(ctx context.Context) error {
	var ids []string
	for h, err := range storesOf(g).matches.List(ctx, savepoint.ListOptions{Label: "player:bob"}) {
		if err != nil {
			return err
		}
		ids = append(ids, h.ID)
	}
	if want := []string{"dice", "timed"}; !slices.Equal(ids, want) {
		return fmt.Errorf("listed %q, want %q", ids, want)
	}
	return nil
}

func (g *Games) checkProjection(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var first string
	err := project.Run(ctx, g.DB, projection, func(_ context.Context, records []savepoint.AnyRecord) error {
		if first == "" {
			first = records[0].ID
		}
		cancel()
		return nil
	}, nil)
	if want := "not projected"; first != want {
		return fmt.Errorf("resumed at machine %q, want %q: %w", first, want, err)
	}
	return nil
}

func (g *Games) checkRedo(ctx context.Context) error {
	for _, seq := range []uint64{3, 4} {
		want, err := storesOf(g).matches.At(ctx, "undone", savepoint.AtSeq(seq))
		if err != nil {
			return err
		}
		if err := g.revert(ctx, "undone", savepoint.BeforeUndo()); err != nil {
			return err
		}
		got, err := storesOf(g).matches.Load(ctx, "undone")
		if err != nil {
			return err
		}
		if len(got.Value.Rolls) != int(seq-1) || !slices.Equal(got.Value.Rolls, want.Value.Rolls) {
			return fmt.Errorf("rolls are %v, want those of seq %d: %v", got.Value.Rolls, seq, want.Value.Rolls)
		}
	}
	if err := g.revert(ctx, "undone", savepoint.BeforeUndo()); !errors.Is(err, savepoint.ErrNoPoint) {
		return fmt.Errorf("a third redo returned %v, want ErrNoPoint", err)
	}
	return nil
}

func (g *Games) checkTimer(ctx context.Context) error {
	fired := func() (bool, error) {
		s, err := storesOf(g).matches.Load(ctx, "timed")
		return s.Value.Timeouts == 1, err
	}
	if early, err := fired(); early || err != nil {
		return errors.Join(errors.New("no timer is pending"), err)
	}
	return runUntil(ctx, storesOf(g).matches.RunTimers, fired)
}
