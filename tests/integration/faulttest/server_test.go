//go:build linux

package faulttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/view"
)

// A busy host may exceed these limits. That only causes further takeovers and retries.
const (
	lease   = 3 * time.Second
	timeout = 5 * time.Second
)

// A shard is an open database with its kinds.
type shard struct {
	client *clientv3.Client // nil on PostgreSQL
	db     *savepoint.DB
	games  *savepoint.Store[game]
	totals *savepoint.Store[totals]
	views  *view.View[game, game]
}

func etcdClient(addrs []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: addrs, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second, Logger: zap.NewNop(),
	})
}

// open opens the shard. The caller must call close even if it fails.
func (s *shard) open(ctx context.Context, c config, readOnly bool) (err error) {
	var e engine.Engine
	if c.Engine == "postgres" {
		url := "postgres://savepoint@" + strings.Join(c.Addrs, ",") + "/postgres?sslmode=disable&target_session_attrs=read-write"
		e, err = postgres.Open(ctx, url, postgres.Options{Shared: c.Shared, ReadOnly: readOnly, Lease: lease, Timeout: timeout})
	} else if s.client, err = etcdClient(c.Addrs); err == nil {
		e, err = etcd.Open(ctx, s.client, etcd.Options{Shared: c.Shared, ReadOnly: readOnly, Lease: lease, Timeout: timeout})
	}
	if err != nil {
		return err
	}
	if s.db, err = savepoint.Open("games", &savepoint.Options{Engine: e, Shared: c.Shared || readOnly, ReadOnly: readOnly}); err != nil {
		return errors.Join(err, e.Close())
	}
	games, totals := gameKind, totalsKind
	games.Recorded, totals.Recorded = c.Recorded, c.Recorded
	games.Unrecorded, totals.Unrecorded = !c.Recorded, !c.Recorded
	if s.games, err = savepoint.Register(s.db, games); err != nil {
		return err
	}
	s.views = view.New(s.games, func(g *game, _ string) game { return *g })
	s.totals, err = savepoint.Register(s.db, totals)
	return err
}

func (s *shard) close() {
	if s.db != nil {
		if err := s.db.Close(); err != nil {
			log.Print("close: ", err)
		}
	}
	if s.client != nil {
		s.client.Close()
	}
}

func notify(n notice) {
	if err := json.NewEncoder(os.Stdout).Encode(n); err != nil {
		log.Fatal(err)
	}
}

// serve is the main function of a server process, which inherits its listener.
func serve(c config) {
	l, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		log.Fatal(err)
	}
	var current atomic.Pointer[shard]
	handle := func(w http.ResponseWriter, r *http.Request) {
		var q request
		a := answer{Outcome: failed}
		if s := current.Load(); s != nil && json.NewDecoder(r.Body).Decode(&q) == nil {
			a = s.serve(q)
		}
		_ = json.NewEncoder(w).Encode(a) // the client treats a lost answer as unknown
	}
	go func() { log.Fatal(http.Serve(l, http.HandlerFunc(handle))) }()
	for ; ; time.Sleep(poll) {
		s := new(shard)
		if err := s.open(context.Background(), c, false); err != nil {
			log.Print("open: ", err)
		} else {
			current.Store(s)
			notify(notice{Opened: true})
			s.work(c.Shared)
			time.Sleep(time.Second) // a former owner must answer correctly even before it closes
			notify(notice{Closed: true})
		}
		s.close()
	}
}

// work runs the timers, the projection and the watchers. No fault loses data, so the only valid
// reason for any of them to end is that an owner was replaced.
func (s *shard) work(shared bool) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tasks := map[string]func(context.Context) error{"RunTimers": s.games.RunTimers, "project.Run": s.project}
	for _, id := range gameIDs {
		tasks["Watch of "+id] = func(ctx context.Context) error { return s.watch(ctx, id) }
	}
	var wg sync.WaitGroup
	for name, task := range tasks {
		wg.Go(func() {
			err := task(ctx)
			log.Printf("%s ended: %v", name, err)
			if ctx.Err() == nil && (shared || !errors.Is(err, savepoint.ErrStopped)) {
				notify(notice{Problem: fmt.Sprintf("%s ended: %v", name, err)})
			}
			cancel()
		})
	}
	wg.Wait()
}

func (s *shard) watch(ctx context.Context, id string) error {
	for last := 0; ; time.Sleep(poll) {
		for v, err := range s.views.Watch(ctx, id, "") {
			if last == 0 && isAny(err, savepoint.ErrNotFound, savepoint.ErrUnavailable) {
				break // the stream has not begun
			}
			if err != nil {
				return err
			}
			if v.Value.Moves.N < last {
				return fmt.Errorf("view %d followed view %d", v.Value.Moves.N, last)
			}
			last = v.Value.Moves.N
			notify(notice{Game: id, View: v.Value.Moves})
		}
	}
}

func (s *shard) loadTotals(ctx context.Context) (totals, error) {
	all, err := s.totals.Load(ctx, "all")
	if errors.Is(err, savepoint.ErrNotFound) {
		err = nil
	}
	return all.Value, err
}

// project follows the recipe for exactly-once results in docs/PROJECTIONS.md.
func (s *shard) project(ctx context.Context) error {
	handle := func(ctx context.Context, records []savepoint.AnyRecord) error {
		_, err := s.totals.Update(ctx, "all", func(m *savepoint.Machine[totals]) (err error) {
			var done uint64
			if text := m.State().Position; text != "" {
				if done, err = s.db.ParsePosition(ctx, text); err != nil {
					return err
				}
			}
			games := map[string]prefix{}
			maps.Copy(games, m.State().Games)
			for _, r := range records {
				if r.Pos > done {
					games[r.ID], done = games[r.ID].with(r.Event.(moved).Name), r.Pos
					if n := games[r.ID].N; n != int(r.Seq) {
						notify(notice{Problem: fmt.Sprintf("the projection got record %d of %s instead of %d", r.Seq, r.ID, n)})
					}
				}
			}
			return m.Append(totals{s.db.PositionText(done), games})
		})
		return err
	}
	return project.Run(ctx, s.db, "totals", handle, &project.Options{
		Kinds: []string{gameKind.Name},
		Resume: func(ctx context.Context) (string, error) {
			all, err := s.loadTotals(ctx)
			return all.Position, err
		},
	})
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// serve classifies errors as the table in docs/GAMES.md does. Calls have no deadline, so the
// library itself must end each of them.
func (s *shard) serve(q request) answer {
	a, err := s.do(context.Background(), q)
	switch {
	case err == nil:
		a.Outcome = succeeded
		return a
	case errors.Is(err, savepoint.ErrRefused):
		turn, _ := errors.AsType[wrongTurn](err)
		a.Outcome, a.Seen.Moves = refused, turn.seen
	case isAny(err, savepoint.ErrInDoubt, context.Canceled, context.DeadlineExceeded):
		a.Outcome = unknown
	case isAny(err, savepoint.ErrClosed, savepoint.ErrBusy, savepoint.ErrAborted, savepoint.ErrUnavailable, savepoint.ErrStopped, savepoint.ErrConflict):
		a.Outcome = failed
	default:
		a.Outcome = fatal
	}
	a.Error = err.Error()
	log.Printf("%v: %v", q, err)
	return a
}

func (s *shard) do(ctx context.Context, q request) (answer, error) {
	switch q.Op {
	case opMove, opOnce:
		var opts []savepoint.WriteOption
		if q.Op == opMove {
			opts = append(opts, savepoint.Key(q.Move.Name))
		}
		write := s.games.Append
		if q.Tick {
			write = s.tick
		}
		h, err := write(ctx, q.Game, q.Move, opts...)
		return answer{Seq: int(h.Seq), Repeated: h.Repeated}, err
	case opTrade, opClaim:
		return answer{}, s.db.Update(ctx, func(tx *savepoint.Tx) error { return s.transact(tx, q) }, savepoint.Key(q.Move.Name))
	case opLoad:
		v, err := s.views.Load(ctx, q.Game, "")
		if errors.Is(err, savepoint.ErrNotFound) {
			err = nil
		}
		return answer{Seen: v.Value}, err
	case opList:
		games := map[string]prefix{}
		for h, err := range s.games.List(ctx, savepoint.ListOptions{Label: q.Label}) {
			if err != nil {
				return answer{}, err
			}
			games[h.ID] = prefix{N: int(h.Seq)}
		}
		return answer{Games: games}, nil
	case opTotals:
		all, err := s.loadTotals(ctx)
		return answer{Games: all.Games}, err
	}
	return answer{}, fmt.Errorf("unknown operation %q", q.Op)
}

const tickDelay = 100 * time.Millisecond

// tick is like Append, but lets the write wait in memory, where a fault may find it.
func (s *shard) tick(ctx context.Context, id string, move savepoint.Event[game], opts ...savepoint.WriteOption) (savepoint.Head, error) {
	ack := s.games.Go(ctx, id, move, append(slices.Clip(opts), savepoint.Within(tickDelay))...)
	select {
	case <-ack.Done():
	case <-time.After(2 * tickDelay): // Only Wait is bounded by the engine's timeout.
	}
	return ack.Wait(ctx)
}

func (s *shard) transact(tx *savepoint.Tx, q request) error {
	m, err := s.games.In(tx, q.Game)
	if err != nil {
		return err
	}
	other, err := s.games.In(tx, q.Other)
	if err != nil {
		return err
	}
	if q.Op == opTrade {
		return errors.Join(m.Append(q.Move), other.Append(q.Move))
	}
	if other.State().Moves.N > 0 {
		return errors.New("the rival was first")
	}
	return m.Append(q.Move)
}
