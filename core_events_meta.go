package savepoint

import (
	cryptorand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// metaOf returns the Meta of an envelope, with Upcast set according to k.
func metaOf(k *kind, id string, seq, pos uint64, e *record.Envelope) Meta {
	m := metaStored(k.name, id, seq, pos, e)
	m.Upcast = k.upcasts(e.Version)
	return m
}

// metaStored returns the Meta of the stored record e. It needs only the name of the kind, so the
// kind does not have to be registered. It does not set Meta.Upcast.
func metaStored(kind, id string, seq, pos uint64, e *record.Envelope) (m Meta) {
	m.set(kind, id, seq, e)
	m.Pos = pos
	m.Drew = len(e.Seed) > 0
	m.Joint = e.Joint
	return m
}

// set fills m from an envelope, except for Pos and Upcast. It skips strings that are already equal,
// because a replay reuses one Meta for all records and each pointer write is expensive while the
// garbage collector runs.
func (m *Meta) set(kind, id string, seq uint64, e *record.Envelope) {
	e.Renew()
	put := func(s *string, v string) {
		if *s != v {
			*s = v
		}
	}
	put(&m.Kind, kind)
	put(&m.ID, id)
	put(&m.Name, e.Name)
	put(&m.From, e.From)
	put(&m.To, e.To)
	put(&m.Actor, e.Actor)
	if e.Reason == "" && seq == 1 {
		put(&m.Reason, reasonCreated)
	} else {
		put(&m.Reason, e.Reason)
	}
	put(&m.Because, e.Because)
	put(&m.Key, e.Key)
	put(&m.Cause, e.Cause)
	put(&m.Correlation, e.Correlation)
	put(&m.Error, e.Error)
	put(&m.Report, e.Report)
	put(&m.RevisionName, e.RevisionName)
	if m.Tags != nil || e.Tags != nil {
		m.Tags = e.Tags
	}
	m.Seq = seq
	m.Time = stored(e.Time)
	m.Version = unpackVersion(e.Version)
	m.Origin = Origin(e.Origin)
	m.Revision = e.Revision
	m.Marked = e.Mark
}

var errNoDraws = errors.New("Apply calls Meta.Rand, but did not when the event was appended, so the record has no random seed")

// draws holds the random number generator of one record. All copies of a Meta share it while Apply
// runs. If Apply draws nothing, it is reused for the next record, so events without random numbers
// do not allocate.
type draws struct {
	state     atomic.Uint32
	seed      []byte // nil until the first call
	generator *rand.Rand
	fixed     *uint64 // if not nil, a new seed is derived from it; see fixedSeed
}

// The states of draws.
const (
	drawsEnded = iota // no Apply is using it
	drawsOpen
	drawsNone // replaying a record that has no seed
)

// seedLen is the length of a stored seed in bytes.
const seedLen = 16

// again prepares d for replaying a record, so that Apply gets the same random numbers again. seed
// is the record's stored seed, and is empty if it has none.
func (d *draws) again(seed []byte) {
	d.seed = seed
	d.generator = nil
	if len(seed) == 0 {
		d.seed = nil
		d.state.Store(drawsNone)
		return
	}
	d.state.Store(drawsOpen)
}

// rand returns the generator of m's record, and chooses a seed if the record has none yet.
func (d *draws) rand(m *Meta) *rand.Rand {
	if d.generator == nil {
		if d.seed == nil && d.fixed != nil {
			d.seed = deriveSeed(*d.fixed, "Apply", m)
		} else if d.seed == nil {
			d.seed = make([]byte, seedLen)
			cryptorand.Read(d.seed)
		}
		var key [32]byte
		copy(key[:], d.seed)
		d.generator = rand.New(rand.NewChaCha8(key))
	}
	return d.generator
}

// A fixedSeed holds the seed that a test has set with savepointtest.FixSeed. There is deliberately
// no option for it: players who know the seed can predict every roll.
type fixedSeed struct{ value atomic.Pointer[uint64] }

// get returns the seed, or nil if seeds are random. s is nil for a kind that is not registered.
func (s *fixedSeed) get() *uint64 {
	if s == nil {
		return nil
	}
	return s.value.Load()
}

// deriveSeed derives the seed of Meta.Rand from the fixed seed of a test. method is "Apply" or
// "Check", and m is the Meta of the event. The seed does not depend on the order in which machines
// are written to. The formula must not change, because the tests of applications rely on the exact
// random numbers.
func deriveSeed(fixed uint64, method string, m *Meta) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d\x00%s\x00%s\x00%s\x00%d", fixed, method, m.Kind, m.ID, m.Seq))
	return sum[:seedLen]
}

// micros converts a time to its stored form, microseconds since 1970. A time that is out of range
// is clamped.
func micros(t time.Time) int64 { return record.Micros(t) }

// stored converts stored microseconds to a time in UTC.
func stored(us int64) time.Time { return time.UnixMicro(us).UTC() }
