// Package filter decides which records match a query, so that the engine reads as few as possible.
//
// [New] prepares a query. [Filter.MatchesSummary] then rules out entire index pages,
// [Filter.MatchesEntry] rules out single records by their index entries, and [Filter.MatchesEvent]
// decides for an event that has been read.
package filter

import (
	"math"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Filter decides which records may match a query. The index stores only hashes of event names,
// phases and actors, so the filter holds the hashes of the values that the query asks for.
type Filter struct {
	q      engine.Query
	hashes format.TermHashes
	low    int64 // lowest time
	high   int64 // highest time
}

// New returns the filter for q. If both of its time limits are 0, every time matches.
func New(q engine.Query) *Filter {
	f := &Filter{q: q, low: q.MinTime, high: q.MaxTime}
	if f.low == 0 && f.high == 0 {
		f.low, f.high = math.MinInt64, math.MaxInt64
	}
	f.hashes = format.TermHashes{
		Name:  format.HashTerm([]byte(q.Name)),
		From:  format.HashTerm([]byte(q.From)),
		To:    format.HashTerm([]byte(q.To)),
		Actor: format.HashActor([]byte(q.Actor)),
	}
	return f
}

// MatchesSummary reports whether an index page may have a record that matches.
func (f *Filter) MatchesSummary(c *format.PageSummary) bool {
	if c.MaxTime < f.low || c.MinTime > f.high {
		return false
	}
	matched := false
	allKnown := true
	for i := range c.Terms {
		if f.matchesTerms(&c.Terms[i]) {
			matched = true
			allKnown = allKnown && c.Terms[i].Known
		}
	}
	if !matched {
		return false
	}
	if f.q.Actor == "" || !allKnown {
		return true
	}
	_, found := slices.BinarySearch(c.Actors, f.hashes.Actor)
	return found
}

// MatchesEntry reports whether the record of an index entry may match.
func (f *Filter) MatchesEntry(p *format.IndexEntry) bool {
	if !f.matchesTime(p.Time) || !f.matchesTerms(&p.Terms) {
		return false
	}
	return f.q.Actor == "" || !p.Terms.Known || p.Terms.Actor == f.hashes.Actor
}

func (f *Filter) matchesTime(time int64) bool { return f.low <= time && time <= f.high }

func (f *Filter) matchesKind(kind uint32) bool { return f.q.Kind == 0 || f.q.Kind == kind }

// matchesTerms reports whether a record with the hashes s may match the query's kind, event name,
// phases and origin. It does not compare the actor or the time.
func (f *Filter) matchesTerms(s *format.TermHashes) bool {
	q := &f.q
	if !f.matchesKind(s.Kind) {
		return false
	}
	if !s.Known {
		return true
	}
	switch {
	case q.Name != "" && s.Name != f.hashes.Name,
		q.From != "" && s.From != f.hashes.From,
		q.To != "" && s.To != f.hashes.To,
		q.Origin != 0 && s.Origin != q.Origin:
		return false
	}
	return true
}

// MatchesEvent reports whether the encoded event b matches the query. If b cannot be parsed, only
// the kind and the time are compared.
func (f *Filter) MatchesEvent(kind uint32, time int64, b []byte) bool {
	q := &f.q
	if !f.matchesTime(time) || !f.matchesKind(kind) {
		return false
	}
	t, ok := record.PeekTerms(b)
	if !ok {
		return true
	}
	switch {
	case q.Name != "" && string(t.Name) != q.Name,
		q.From != "" && string(t.From) != q.From,
		q.To != "" && string(t.To) != q.To,
		q.Actor != "" && string(t.Actor) != q.Actor,
		q.Origin != 0 && t.Origin != q.Origin:
		return false
	}
	return true
}
