package peer

import (
	"cmp"
	"context"
	"math"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// apiStore is savepoint as a game server uses it: typed events are checked, encoded, applied and
// stored. It uses the default settings, except that Close stores no snapshots, and that the cache
// holds all machines if it is given a size.
type apiStore struct {
	db    *savepoint.DB
	typed workload.Typed
	byRef bool // appends use a Ref of the machine, not its id
}

// Journal is the size of savepoint's journal in bytes, in every cell; 0 means its
// default. It is set before the first cell.
var Journal int64

// Cache is Cache.Bytes of the peer APIDefault; 0 means its default. It is set before the first
// cell.
var Cache int64

// Sizes of the cache.
const (
	cacheDefault = 0
	cacheOfAll   = math.MaxInt64 / 4
)

// An apiSetup is what distinguishes the peers that use the typed API.
type apiSetup struct {
	cache    int64 // in bytes
	byRef    bool  // as in apiStore
	recorded bool  // Kind.Recorded
}

// typedAPI returns a peer with the default snapshot policy, except that Close stores no snapshots.
func typedAPI(name string, setup apiSetup) Peer {
	p := Peer{Name: name, Ours: true}
	p.withPolicy = func(policy savepoint.SnapshotPolicy) opener { return openAPI(setup, policy) }
	return WithPolicy(p, savepoint.SnapshotPolicy{OnClose: savepoint.Off})
}

// openAPI returns a function that opens a database.
func openAPI(setup apiSetup, policy savepoint.SnapshotPolicy) opener {
	return func(dir string, load *workload.Load) (Store, error) {
		o := savepoint.Options{NoRecoverAll: true, Journal: Journal, Cache: savepoint.CacheOptions{Bytes: cmp.Or(setup.cache, Cache)}}
		db, err := savepoint.Open(filepath.Join(dir, "game.db"), &o)
		if err != nil {
			return nil, err
		}
		s := &apiStore{db, load.Typed(), setup.byRef}
		return s, s.typed.Register(db, policy, setup.recorded)
	}
}

// apiAck adapts an Ack to the Pending interface.
type apiAck savepoint.Ack

func (a *apiAck) Wait() error { return (*savepoint.Ack)(a).Err() }

func (s *apiStore) Start(a *Append) (Pending, error) {
	switch {
	case a.Request != nil && s.byRef:
		return done{}, s.typed.AppendRef(a.Request, a.Number, a.Seq)
	case a.Request != nil:
		return done{}, s.typed.Append(a.Request, a.Number, a.Seq)
	case s.byRef:
		return (*apiAck)(s.typed.GoRef(context.Background(), a.Number, a.Seq)), nil
	}
	return (*apiAck)(s.typed.Go(context.Background(), a.Number, a.Seq)), nil
}

func (s *apiStore) Batch(as []*Append) error {
	acks := make([]Pending, len(as))
	for i, a := range as {
		acks[i], _ = s.Start(a)
	}
	for i, a := range as {
		a.Err = acks[i].Wait()
	}
	return nil
}

func (s *apiStore) Count() (int64, error) {
	return s.typed.Count(context.Background())
}

func (s *apiStore) Close() error { return s.db.Close() }
