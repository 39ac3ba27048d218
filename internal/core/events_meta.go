package core

import (
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// MetaOf returns the Meta of an envelope, with Upcast set according to k.
func MetaOf(k *Kind, id string, seq, pos uint64, e *record.Envelope) savepoint.Meta {
	m := metaStored(k.Name, id, seq, pos, e)
	m.Upcast = k.Upcasts(e.Version)
	return m
}

// metaStored returns the Meta of the stored record e. It needs only the name of the kind, so the
// kind does not have to be registered. It does not set Meta.Upcast.
func metaStored(kind, id string, seq, pos uint64, e *record.Envelope) (m savepoint.Meta) {
	setMeta(&m, kind, id, seq, e)
	m.Pos = pos
	m.Drew = len(e.Seed) > 0
	m.Joint = e.Joint
	return m
}

// setMeta fills m from an envelope, except for Pos and Upcast. It skips strings that are already
// equal, because a replay reuses one Meta for all records and each pointer write is expensive while
// the garbage collector runs.
func setMeta(m *savepoint.Meta, kind, id string, seq uint64, e *record.Envelope) {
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
		put(&m.Reason, record.Created)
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
	m.Time = TimeOf(e.Time)
	m.Version = savepoint.UnpackVersion(e.Version)
	m.Origin = savepoint.Origin(e.Origin)
	m.Revision = e.Revision
	m.Marked = e.Mark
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

// Micros converts a time to its stored form, microseconds since 1970. A time that is out of range
// is clamped.
func Micros(t time.Time) int64 { return record.Micros(t) }

// TimeOf converts stored microseconds to a time in UTC.
func TimeOf(us int64) time.Time { return time.UnixMicro(us).UTC() }
