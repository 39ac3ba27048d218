package peer

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/view"
)

// typedServer is a Server on savepoint's typed API. It uses the default options, except that it
// logs only errors.
type typedServer struct {
	db     *savepoint.DB
	games  *savepoint.Store[cards.Game]
	tables *view.View[cards.Game, cards.Table]

	ctx        context.Context // of the background work
	stop       context.CancelFunc
	background sync.WaitGroup
	failed     FirstError
}

// moved is the only event of a card game.
type moved cards.Move

func (m moved) Check(g *cards.Game, _ savepoint.Meta) error { return g.Check((*cards.Move)(&m)) }

func (m moved) Apply(g *cards.Game, meta savepoint.Meta) error {
	g.Apply((*cards.Move)(&m), meta.Time)
	return nil
}

var cardsKind = savepoint.Kind[cards.Game]{
	Name:   "cards",
	Events: savepoint.Events[cards.Game]{"moved": moved{}},
	Phase:  (*cards.Game).Phase,
	Labels: (*cards.Game).Labels,
	Final:  []string{cards.Over},
	Timer: func(s *savepoint.State[cards.Game]) (time.Time, savepoint.Event[cards.Game]) {
		return s.Value.Deadline, moved(cards.Timeout())
	},
}

func serveTyped(dir string) (Server, error) { return serveKind(cardsKind, dir) }

func serveUnrecorded(dir string) (Server, error) {
	k := cardsKind
	k.Unrecorded = true
	return serveKind(k, dir)
}

func serveKind(k savepoint.Kind[cards.Game], dir string) (Server, error) {
	o := savepoint.Options{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))}
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), &o)
	if err != nil {
		return nil, err
	}
	games, err := savepoint.Register(db, k)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s := &typedServer{db: db, games: games, tables: view.New(games, cards.See)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.run(games.RunTimers)
	return s, nil
}

// run runs fn in the background until Close.
func (s *typedServer) run(fn func(context.Context) error) {
	s.background.Go(func() {
		if err := fn(s.ctx); s.ctx.Err() == nil {
			s.failed.Keep(err)
		}
	})
}

func (s *typedServer) Play(ctx context.Context, id, player, key string, m cards.Move) error {
	_, err := s.games.Append(ctx, id, moved(m), savepoint.By(player), savepoint.Key(key))
	return err
}

func (s *typedServer) Watch(id, seat string, show func(cards.Table) bool) error {
	ctx, cancel := context.WithCancel(context.Background()) // Each watcher has its own, like a request.
	defer cancel()
	for table, err := range s.tables.Watch(ctx, id, seat) {
		if err != nil || !show(table.Value) {
			return err
		}
	}
	return nil
}

func (s *typedServer) Lobby(player string) (ids []string, err error) {
	o := savepoint.ListOptions{Phase: cards.Open, Limit: lobbySize}
	if player != "" {
		o.Phase = cards.Playing
		o.Label = player
	}
	for head, err := range s.games.List(context.Background(), o) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, head.ID)
	}
	return ids, nil
}

func (s *typedServer) Checkpoint() error {
	err := s.db.Pause(context.Background(), func() error { return nil })
	return errors.Join(err, s.failed.Err())
}

func (s *typedServer) Close() error {
	s.stop()
	s.background.Wait()
	return errors.Join(s.db.Shutdown(context.Background()), s.failed.Err())
}

// projectedServer adds a projection whose handler does nothing, so that only savepoint's part of
// its cost is measured.
type projectedServer struct{ *typedServer }

const projectionName = "scores"

func serveProjected(dir string) (Server, error) {
	s, err := serveTyped(dir)
	if err != nil {
		return nil, err
	}
	return projectedServer{s.(*typedServer)}, nil
}

func (s projectedServer) Project() error {
	pos, err := s.db.FeedPos(s.ctx, projectionName)
	if err == nil && pos == 0 {
		err = s.skipFeed()
	}
	if err != nil {
		return err
	}
	ignore := func(context.Context, []savepoint.AnyRecord) error { return nil }
	s.run(func(ctx context.Context) error {
		return project.Run(ctx, s.db, projectionName, ignore, &project.Options{Kinds: []string{cardsKind.Name}})
	})
	return nil
}

// skipFeed moves the projection to the end of the feed, which it finds by starting a game.
func (s projectedServer) skipFeed() error {
	last, err := s.games.Append(s.ctx, "last", moved{Players: []string{"a", "b", "c", "d"}, Limit: time.Hour})
	if err != nil {
		return err
	}
	return s.db.SaveFeedPos(s.ctx, projectionName, last.Pos)
}
