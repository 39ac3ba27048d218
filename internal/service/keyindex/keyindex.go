// Package keyindex finds the record that has an idempotency key, for a machine that has more keys
// than it remembers in memory.
//
// An index maps short hashes of keys to seqs, so a match has to be confirmed by reading the record.
// The older entries are stored in notes, and the latest ones are in memory. Both parts are derived
// from the log. Whatever is missing or does not fit the log is read from there again, so the index
// needs no care from an earlier release, an import, a restore or a salvage.
package keyindex

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// maxUnstored is the number of records by which the stored part may lag. It limits the memory of an
// index, and what it has to read from the log after the machine is loaded.
var maxUnstored = threshold.New("keyindex.maxUnstored", uint64(1024), 16)

// Env is what an index needs from its database.
type Env struct {
	Log   machinelog.Log // of the machine
	Notes notes.Store
	Tasks *task.Group
}

func (env Env) root() place { return rootOf(env.Notes, env.Log.Key) }

// AnyLife is the life under which the key of a Delete is listed too, because it outlasts its own.
const AnyLife = 1 << 31

// hashOf returns the hash of a key that applies in one life of its machine. The life is added to it,
// so that it can be corrected without the key.
func hashOf(name string, life uint64) uint32 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint32(sum[:]) + uint32(life)
}

// An Index is the index of one machine whose log starts after Base. Its methods must not be called
// concurrently.
type Index struct {
	env     Env
	Base    uint64
	through uint64 // all keys up to this record are listed
	scan    *scan  // what an interrupted Scan has read, or nil

	mu       sync.Mutex // guards the rest against the task that stores entries
	root     node       // the zero node if nothing is stored
	unstored []entry
	storedTo uint64 // the seq up to which storing has last been tried
	storing  bool
	stale    bool
}

// Open returns the index of a machine, as far as it is stored. previous is nil, or an index whose
// Find has failed.
func Open(ctx context.Context, env Env, base uint64, previous *Index) (*Index, error) {
	x := &Index{env: env, Base: base, through: base, storedTo: base}
	root, err := env.root().read(ctx)
	if err != nil {
		return nil, err
	}
	if root.covered <= base || root.base > base || previous.isStale(root.generation) {
		return x, nil
	}
	anchor, err := anchorOf(ctx, env.Log, root.covered)
	if anchor == root.anchor {
		x.root, x.through, x.storedTo = root, root.covered, root.covered
	}
	return x, err
}

// anchorOf returns a hash of a record and its position, or 0 if the record cannot be read.
func anchorOf(ctx context.Context, log machinelog.Log, seq uint64) (anchor uint64, err error) {
	_, err = log.Walk(ctx, machinelog.Records(seq-1, seq).Raw(), func(e *machinelog.Entry) error {
		if e.Err == nil {
			sum := sha256.Sum256(e.Bytes)
			anchor = max(1, binary.BigEndian.Uint64(sum[:])^e.Pos)
		}
		return nil
	})
	return anchor, err
}

// Stale reports whether the stored part has turned out to be incomplete. The index must then be
// opened again.
func (x *Index) Stale() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.stale
}

// isStale reports whether x has found the given generation incomplete. x may be nil.
func (x *Index) isStale(generation uint64) bool {
	if x == nil {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.stale && x.root.generation == generation
}

// Through returns the seq up to which all keys are listed.
func (x *Index) Through() uint64 { return x.through }

// Add lists k, which must be the first key after Through. deletes is set if its write is a Delete.
func (x *Index) Add(k *record.Key, deletes bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.unstored = append(x.unstored, entry{hashOf(k.Name, k.Life), k.Seq})
	if deletes {
		x.unstored = append(x.unstored, entry{hashOf(k.Name, AnyLife), k.Seq})
	}
	x.through = k.Seq
}

// A scan holds the keys of the records after Index.through, up to record at.
type scan struct {
	at             uint64
	head           record.Head // The lives are relative until the last one is known.
	found, deletes []entry
}

// add reads the key of record seq.
func (s *scan) add(seq uint64, env *record.Envelope, deletionSum uint64) {
	before := s.head.Life
	s.head.FollowLife(env)
	switch last := len(s.found) - 1; {
	case env.Key == "":
	case env.KeySum == deletionSum:
		s.found = append(s.found, entry{hashOf(env.Key, before), seq})
		s.deletes = append(s.deletes, entry{hashOf(env.Key, AnyLife), seq})
	case last >= 0 && s.found[last] == entry{hashOf(env.Key, before), seq - 1}: // the same write
		s.found[last] = entry{hashOf(env.Key, s.head.Life), seq}
	default:
		s.found = append(s.found, entry{hashOf(env.Key, s.head.Life), seq})
	}
	s.at = seq
}

// Scan reads the keys up to record to from the log. life is the machine's life after that record,
// and deletionSum the KeySum of a Delete. Corrupt records and those in gaps have no keys.
//
// After an error, the next call continues where this one has stopped, because a long log may take
// more time than one move has.
func (x *Index) Scan(ctx context.Context, to, life, deletionSum uint64, gaps record.Gaps) error {
	if x.scan == nil {
		x.scan = &scan{at: x.through, head: record.Head{Life: math.MaxUint32}}
	}
	s := x.scan
	_, err := x.env.Log.Walk(ctx, machinelog.Records(s.at, to).Gaps(gaps), func(e *machinelog.Entry) error {
		if e.Record != nil && !e.GivenUp {
			s.add(e.Seq, e.Record, deletionSum)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i := range s.found {
		s.found[i].hash += uint32(life - s.head.Life)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.unstored = append(append(x.unstored, s.found...), s.deletes...)
	x.through, x.scan = to, nil
	return nil
}

// Find returns the seqs at which writes with a key may end, latest first. After an error, the index
// may be Stale.
func (x *Index) Find(ctx context.Context, name string, life uint64) (seqs []uint64, err error) {
	hash := hashOf(name, life)
	x.mu.Lock()
	root := x.root
	for _, e := range x.unstored {
		if e.hash == hash {
			seqs = append(seqs, e.seq)
		}
	}
	x.mu.Unlock()
	seqs, err = x.env.root().find(ctx, root, x.Base, hash, seqs)
	if errors.Is(err, errStale) {
		x.mu.Lock()
		x.stale = true
		x.mu.Unlock()
	}
	slices.Sort(seqs)
	slices.Reverse(seqs)
	return slices.DeleteFunc(seqs, func(seq uint64) bool { return seq <= x.Base }), err
}

// StoreIfDue starts to store the entries up to record durable, if a Scan up to record needed would
// otherwise be too long after the next load. If that fails, it is tried again with the next batch.
func (x *Index) StoreIfDue(needed, durable uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	to := min(x.through, durable)
	if x.storing || min(needed, to) < x.storedTo+maxUnstored {
		return
	}
	isBeyond := func(e entry) bool { return e.seq > to }
	root, entries := x.root, slices.DeleteFunc(slices.Clone(x.unstored), isBeyond)
	x.storedTo = to
	x.storing = x.env.Tasks.Go("store an index of idempotency keys", func(ctx context.Context) {
		if len(entries) <= fanout*nodeEntries { // A shutdown can wait for so few notes.
			ctx = context.WithoutCancel(ctx)
		}
		root, err := x.store(ctx, &root, to, entries)
		x.mu.Lock()
		defer x.mu.Unlock()
		x.storing = false
		x.stale = x.stale || errors.Is(err, errStale)
		if err == nil {
			x.root = root
			rest := slices.DeleteFunc(x.unstored, func(e entry) bool { return !isBeyond(e) })
			x.unstored = append([]entry(nil), rest...) // A scan may have made the array large.
		}
	})
}

// store adds the entries up to record to to the trie with the given root, and returns its new root.
func (x *Index) store(ctx context.Context, root *node, to uint64, entries []entry) (node, error) {
	at, s := x.env.root(), stamp{generation: root.generation, base: x.Base, covered: to}
	var err error
	if s.anchor, err = anchorOf(ctx, x.env.Log, to); err != nil {
		return node{}, err
	}
	if s.anchor == 0 {
		return node{}, machinelog.ErrMissing
	}
	if s.generation == 0 {
		s.generation = 1 + rand.Uint64N(math.MaxUint64)
		if err := at.remove(ctx); err != nil {
			return node{}, err
		}
	}
	stored, err := at.put(ctx, s, root.covered, entries)
	if err != nil {
		return node{}, err
	}
	ctx = context.WithoutCancel(ctx)
	if anchor, err := anchorOf(ctx, x.env.Log, to); err == nil && anchor != s.anchor {
		return node{}, errors.Join(errStale, at.remove(ctx)) // A purge or a redaction has come in between.
	}
	return stored, nil
}

// Size estimates the memory of x, which may be nil.
func (x *Index) Size() int64 {
	if x == nil {
		return 0
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return int64(256 + len(x.root.entries) + 16*cap(x.unstored))
}

// DropAfter removes the stored index of a machine in the background, unless it covers records after
// seq. It first calls wait, and does nothing if that fails. A shutdown waits for it.
func DropAfter(env Env, seq uint64, wait func(context.Context) error) {
	if seq < maxUnstored { // No such index is stored.
		return
	}
	env.Tasks.Go("remove an index of idempotency keys", func(ctx context.Context) {
		ctx = context.WithoutCancel(ctx)
		if wait(ctx) != nil {
			return
		}
		if root, err := env.root().read(ctx); err == nil && root.covered <= seq {
			_ = env.root().remove(ctx) // What remains holds no text, and is checked before it is used.
		}
	})
}
