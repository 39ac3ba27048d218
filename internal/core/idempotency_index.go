package core

import (
	"context"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/keyindex"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// lookUpKey returns the key with the given name that applies to a new write to m, or nil. sum is the
// hash of the write's content. A key that m no longer remembers is looked for in its log.
func (db *DB) lookUpKey(ctx context.Context, m *Machine, name string, sum uint64) (*KnownKey, error) {
	if name == "" {
		return nil, nil
	}
	if k := m.rememberedKey(name, sum); k != nil {
		return k, nil
	}
	keys := m.keys // If any are still packed, there are fewer than MaxKeys.
	if len(keys) < MaxKeys || keys[len(keys)-MaxKeys].Seq <= m.Head.Base || !savepoint.KeepsEvents(m.Kind.Strategy) {
		m.keyIndex = nil // The log has no other keys.
		return nil, nil
	}
	k, err := db.indexedKey(ctx, m, name, sum)
	if err != nil && m.keyIndex != nil && m.keyIndex.Stale() {
		k, err = db.indexedKey(ctx, m, name, sum)
	}
	return k, WrapEngineError(m.Kind, m.ID, err)
}

// indexedKey is one attempt to find a key through the machine's index.
func (db *DB) indexedKey(ctx context.Context, m *Machine, name string, sum uint64) (*KnownKey, error) {
	if err := db.updateKeyIndex(ctx, m); err != nil {
		return nil, err
	}
	lives := []uint64{m.Head.Life}
	if sum == DeletionSum {
		lives = append(lives, keyindex.AnyLife)
	}
	for _, life := range lives {
		seqs, err := m.keyIndex.Find(ctx, name, life)
		if err != nil {
			return nil, err
		}
		for _, seq := range seqs {
			k, err := db.storedKey(ctx, m, name, seq, life)
			if err != nil || (k != nil && k.appliesTo(sum, m.Head.Life)) {
				return k, err
			}
		}
	}
	return nil, nil
}

// updateKeyIndex makes the machine's index list all of its keys. The machine remembers at least
// MaxKeys of them.
func (db *DB) updateKeyIndex(ctx context.Context, m *Machine) (err error) {
	x := m.keyIndex
	if x == nil || x.Base != m.Head.Base || x.Stale() {
		if x, err = keyindex.Open(ctx, db.keyIndexEnv(m), m.Head.Base, x); err != nil {
			return err
		}
		m.keyIndex = x
	}
	latest := m.keys[len(m.keys)-MaxKeys:] // No key is missing among these.
	if first := &latest[0]; x.Through()+1 < first.Seq {
		if err := m.awaitRecord(ctx, first.Seq); err != nil {
			return err
		}
		if err := db.LogOf(m.Kind, m.ID).RetryPruned(ctx, func() error {
			return x.Scan(ctx, first.Seq, LifeAfter(&first.Key), DeletionSum, m.Head.Gaps)
		}); err != nil {
			return err
		}
	}
	next := len(latest)
	for next > 0 && latest[next-1].Seq > x.Through() {
		next--
	}
	for i := range latest[next:] {
		k := &latest[next+i].Key
		x.Add(k, k.Sum == DeletionSum)
	}
	x.StoreIfDue(latest[MaxKeys/2].Seq, m.durable.Load()) // Well before that key is displaced.
	return nil
}

// LifeAfter returns the machine's life after the write with the key k.
func LifeAfter(k *record.Key) uint64 {
	if k.Sum == DeletionSum {
		return k.Life + 1
	}
	return k.Life
}

// awaitRecord waits until the machine's record seq is in the log.
func (m *Machine) awaitRecord(ctx context.Context, seq uint64) error {
	if m.durable.Load() >= seq {
		return nil
	}
	return m.AwaitStored(ctx)
}

// storedKey returns the key of the write that ends at or just after record seq, with the given life,
// or nil if it has another name.
func (db *DB) storedKey(ctx context.Context, m *Machine, name string, seq, life uint64) (*KnownKey, error) {
	if err := m.awaitRecord(ctx, seq); err != nil {
		return nil, err
	}
	var keys []KnownKey
	log := db.LogOf(m.Kind, m.ID)
	around := machinelog.Records(max(seq, 2)-2, seq+1).Gaps(m.Head.Gaps) // See extendKey.
	err := log.RetryPruned(ctx, func() error {
		keys = nil
		_, err := log.Walk(ctx, around, func(e *machinelog.Entry) error {
			switch env := e.Record; {
			case e.GivenUp:
			case env == nil && e.Seq <= seq && seq <= e.Last:
				return log.Lost(e) // It probably has the key, so the write must not be stored again.
			case env == nil:
			case env.Key == name && e.Seq <= seq:
				keys = appendKey(keys, keyOfRecord(e.Seq, life, env))
			case EndsWrite(env):
				extendKey(keys, e.Seq)
			}
			return nil
		})
		return err
	})
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	return &keys[len(keys)-1], nil
}

// dropKeyIndex removes the stored index of m's keys once the write of ack is durable, unless the
// index lists records after seq. The write must already be queued.
func (db *DB) dropKeyIndex(m *Machine, seq uint64, ack *Ack) {
	m.keyIndex = nil
	keyindex.DropAfter(db.keyIndexEnv(m), seq, func(ctx context.Context) error {
		if err := ack.await(ctx); err != nil {
			return err
		}
		return ack.err
	})
}

func (db *DB) keyIndexEnv(m *Machine) keyindex.Env {
	return keyindex.Env{Log: db.LogAt(m.Key), Notes: db.Notes, Tasks: db.Tasks}
}
