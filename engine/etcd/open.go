package etcd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd/internal/login"
	"github.com/liap-tui/savepoint/internal/storage/witness"
)

// owned is an engine that owns its shard.
type owned struct{ *shardEngine }

// shared is an engine for a shard that other processes also write to.
type shared struct{ *shardEngine }

var (
	_ engine.Owner    = owned{}
	_ engine.Listener = shared{}
	_ engine.Engine   = (*shardEngine)(nil)
)

// Open opens a shard in the cluster that client is connected to, creating the shard if it does not
// exist. The caller still owns the client, and must close it after the engine. Several engines may
// share a client.
//
// By default the engine owns the shard, and implements engine.Owner. If Options.Shared or ReadOnly
// is set, it implements engine.Listener instead.
//
// The error matches engine.ErrLocked if another process still owns the shard after Options.Wait, or
// if this engine would own a shard that other processes still have open with Options.Shared. It
// matches engine.ErrNewer if a newer release has written the shard, engine.ErrCorrupt if the shard
// is corrupt, and engine.ErrUnavailable if the cluster does not respond.
func Open(ctx context.Context, client *clientv3.Client, opt Options) (engine.Engine, error) {
	if err := opt.complete(); err != nil {
		return nil, fmt.Errorf("etcd: open: %w", err)
	}
	if client.ActiveConnection() == nil && !opt.ReadOnly {
		return nil, errors.New("etcd: open: a client without a network connection, such as one from package v3client, cannot write: create it with clientv3.New")
	}
	s := &shardEngine{client: client, opt: opt, id: newWriterID(), witness: witness.New(), mu: make(mutex, 1), turn: turn{moved: make(chan struct{}, 1)}}
	s.closing, s.end = context.WithCancel(context.Background())
	err := s.open(ctx)
	if err == nil {
		err = s.learnTimeline(ctx)
	}
	if err != nil {
		s.end()
		s.withdraw()
		return nil, fmt.Errorf("etcd: open shard %q: %w", opt.Shard, err)
	}
	if opt.Shared {
		s.background.Go(func() { s.stayPresent(s.closing) })
		s.background.Go(func() { s.watchTurns(s.closing) })
	}
	var e engine.Engine = shared{s}
	if s.lease != nil {
		s.background.Go(func() { s.keep(s.closing) })
		s.background.Go(func() { s.pollTimeline(s.closing, func() {}) })
		s.witness.AfterStop(s.lease.end)
		e = owned{s}
	}
	within, cancel := context.WithTimeout(ctx, min(answerTime, opt.Timeout))
	defer cancel()
	s.login = login.Keep(within, client)
	return e, nil
}

// OwnerOf returns the Options.Addr of the process that owns a shard, so that a gateway can route
// players to that process. It returns "" if the shard has no owner at the moment, for example while
// its server restarts.
//
// If there is no such shard, the error matches both fs.ErrNotExist and engine.ErrUnavailable.
func OwnerOf(ctx context.Context, client *clientv3.Client, shard string) (addr string, err error) {
	opt := Options{Shard: shard}
	if err := opt.complete(); err != nil {
		return "", fmt.Errorf("etcd: look up the owner of a shard: %w", err)
	}
	s := &shardEngine{client: client, opt: opt, witness: witness.New()}
	r, err := s.read(ctx, clientv3.OpGet(s.at(ownerKey)), clientv3.OpGet(s.at(stateKey), clientv3.WithKeysOnly()))
	if err == nil {
		owner, state := r.Responses[0].GetResponseRange().Kvs, r.Responses[1].GetResponseRange().Kvs
		switch {
		case len(owner) > 0:
			addr, err = addrOf(string(owner[0].Value))
		case len(state) == 0:
			err = fmt.Errorf("%w: %w", engine.ErrUnavailable, fs.ErrNotExist)
		}
	}
	if err != nil {
		return "", fmt.Errorf("etcd: look up the owner of shard %q: %w", opt.Shard, err)
	}
	return addr, nil
}

// open creates the shard or takes it over, waiting for its current owner if there is one.
func (s *shardEngine) open(ctx context.Context) error {
	s.mu.Lock()
	defer s.unlock()
	if !s.opt.Shared && !s.opt.ReadOnly {
		s.lease = newLease(s.id, s.opt.Addr)
	}
	if !s.opt.ReadOnly {
		if err := s.findLimits(ctx); err != nil {
			return err
		}
	}
	for began := time.Now(); ; {
		if err := s.refresh(ctx); err != nil {
			return err
		}
		if s.opt.ReadOnly {
			return s.openToRead()
		}
		locked := s.admit(ctx)
		if locked == nil {
			done, err := s.take(ctx)
			if done && err == nil {
				err = s.recount(ctx)
			}
			if done || err != nil {
				return err
			}
			if err := s.awaitTurn(ctx, nil); err != nil {
				return err
			}
			continue
		}
		if !errors.Is(locked, engine.ErrLocked) || time.Since(began) > s.opt.Wait {
			return locked
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", locked, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// admit returns an error that matches engine.ErrLocked if other processes keep this engine from
// writing. Otherwise an engine with Options.Shared announces its presence.
func (s *shardEngine) admit(ctx context.Context) error {
	switch {
	case s.owner != "":
		return fmt.Errorf("%w: %s", engine.ErrLocked, ownedBy(s.owner))
	case !s.opt.Shared:
		return s.checkAlone(ctx, "set it here too, or stop them first")
	case s.presence == clientv3.NoLease:
		// After an error, such as from a full cluster, stayPresent tries again.
		if s.announce(ctx) == nil && s.presence == clientv3.NoLease {
			return fmt.Errorf("%w: another process has just become the shard's owner", engine.ErrLocked)
		}
	}
	return nil
}

func (s *shardEngine) openToRead() error {
	if s.known.raw == "" {
		return fmt.Errorf("%w: the shard does not exist, and cannot be created in read-only mode", fs.ErrNotExist)
	}
	s.report = engine.OpenReport{Clean: true, ReadOnly: engine.ErrReadOnly}
	return nil
}

// take makes one attempt to open the shard for writing. The shard must have no owner. In one
// transaction, take creates the shard if necessary, starts a new era and, unless Options.Shared is
// set, makes this engine the owner. done is false if another process changed the shard first.
func (s *shardEngine) take(ctx context.Context) (done bool, err error) {
	created := s.known.raw == ""
	s.report = engine.OpenReport{Created: created, Clean: created || s.known.state.clean || s.lease == nil}
	eras, err := s.eras(ctx)
	if err != nil {
		return false, err
	}
	eras = append(witness.MakeRoom(eras, maxEras), engine.Era{ID: rand.Uint64(), After: s.known.state.pos})
	var g grant
	var t *txn
	if s.lease == nil {
		t = s.newTxn()
		t.next.clean = created || s.known.state.clean
	} else if g, err = s.grant(ctx); err != nil {
		return false, fmt.Errorf("%w: %w", engine.ErrUnavailable, err)
	} else {
		t = s.taking(g)
	}
	t.ops = append(t.ops, clientv3.OpPut(s.at(erasKey), encodeEras(eras)))
	stored, err := s.send(ctx, t)
	if s.lease == nil && !created && errors.Is(err, engine.ErrDiskFull) { // Reads still work.
		return true, nil
	}
	if stored && s.lease != nil {
		s.holder = s.lease.value
		s.lease.use(g)
	}
	return stored, err
}

// maxEras is the maximum number of eras that are kept.
const maxEras = 1000

func encodeEras(eras []engine.Era) string {
	var b []byte
	for _, era := range eras[max(0, len(eras)-maxEras):] {
		b = binary.BigEndian.AppendUint64(b, era.ID)
		b = binary.AppendUvarint(b, era.After)
	}
	return seal(erasKey, b)
}

// eras returns the shard's eras.
func (s *shardEngine) eras(ctx context.Context) ([]engine.Era, error) {
	r, err := s.read(ctx, clientv3.OpGet(s.at(erasKey)))
	if err != nil || len(r.Responses[0].GetResponseRange().Kvs) == 0 {
		return nil, err
	}
	return decodeEras(r.Responses[0].GetResponseRange().Kvs[0].Value)
}

func decodeEras(value []byte) (eras []engine.Era, err error) {
	body, err := unseal(erasKey, value)
	f := fields{rest: body}
	for f.more() {
		if id := f.some(8); !f.wrong {
			eras = append(eras, engine.Era{ID: binary.BigEndian.Uint64(id), After: f.number()})
		}
	}
	if err = errors.Join(err, f.err()); err != nil {
		return nil, fmt.Errorf("%w: cannot decode the etcd key that lists the shard's eras (the ranges of record positions that were assigned after each open): %w", engine.ErrCorrupt, err)
	}
	return eras, nil
}

// Held implements engine.Owner.
func (e owned) Held() error { return cmp.Or(e.witness.Err(), e.lease.held()) }

// Lost implements engine.Owner.
func (e owned) Lost() <-chan struct{} { return e.lease.lost }

// OpenReport implements engine.Engine.
func (s *shardEngine) OpenReport() engine.OpenReport { return s.report }

// closeTime is how long Close waits for the cluster. If it times out, the shard is released when
// the lease expires.
const closeTime = 5 * time.Second

// Close implements engine.Engine. It releases the shard immediately.
func (s *shardEngine) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	defer s.login.Release()
	s.end()
	s.mu.Lock() // Wait for the write in progress, which may start a sweep.
	owns := s.lease != nil && !s.lease.isLost()
	s.mu.Unlock()
	s.background.Wait()
	if !owns {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), min(closeTime, s.opt.Timeout))
	defer cancel()
	t := s.newTxn()
	t.next.clean = true
	t.ops = append(t.ops, clientv3.OpDelete(s.at(ownerKey)))
	_, err := s.send(ctx, t)
	if err != nil {
		return fmt.Errorf("etcd: close shard %q: the shard stays locked until this process's lease expires: %w", s.opt.Shard, err)
	}
	s.revoke(ctx, clientv3.LeaseID(s.lease.id.Load())) // No key is attached to the lease anymore.
	return nil
}
