// Package scrub periodically reads everything that an engine stores, in the background, to detect
// corruption.
//
// A scrub is paced to take about a quarter of Options.ScrubEvery, but reads at least 1 MiB a
// second. It resumes after a restart.
//
// If entire machines are lost, the next start notices: Open fails, or writing stops right after it.
// After any finding other than a corrupt record or snapshot, the next Open checks the entire file,
// and repairs or rejects it.
package scrub

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// Store is what a Scrub needs from the database.
type Store struct {
	Engine   engine.File
	Log      *slog.Logger
	Every    time.Duration // pause between passes
	Size     func() int64  // size of the file
	Split    func(machine string) (kind, id string)
	Notes    notes.Store
	ReadOnly bool // findings are not stored
	Rest     func(ctx context.Context, d time.Duration) error

	// GivenUp reports whether a recovery has discarded an event of a machine. The corrupt bytes of
	// such an event remain in the file.
	GivenUp func(ctx context.Context, machine string, seq uint64) bool
}

// Scrub is the scrub task of one database.
type Scrub struct {
	keeping  sync.Mutex // held while the list of corrupt values is updated
	mu       sync.Mutex // guards the fields below
	progress progress
	saved    time.Time
	unsaved  bool
}

// progress holds the position and the findings of the scrub. It is saved in a note, so that a pass
// over the file can resume after a restart.
type progress struct {
	Place string `json:",omitempty"` // how far the pass has got; "" if none is in progress
	report.ScrubStats
	Found report.ScrubStats // findings of the pass in progress
}

var (
	progressNote = notes.Declare[progress](notes.Spec{Name: record.NoteScrub, What: "the progress of the scrub", Encoding: notes.JSON, IfCorrupt: notes.Ignore})
	damagesNote  = notes.Declare[[]report.Damage](notes.Spec{Name: record.NoteDamages, What: "the list of corrupt values", Encoding: notes.JSON, IfCorrupt: notes.Fail})
)

const (
	first      = time.Minute // delay from Open to the first read
	saveEvery  = time.Minute
	slowest    = 1 << 20 // minimum read rate, in bytes per second
	shortest   = 100 * time.Millisecond
	maxDamages = 100
	maxBytes   = 1 << 20 // maximum total size of the corrupt values that are kept
)

// Stats returns the findings of the last completed pass over the file. If the pass in progress has
// already found more corruption, Stats reports that corruption instead.
func (s *Scrub) Stats() report.ScrubStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.progress.ScrubStats
	if f := s.progress.Found; f.Damaged+f.Lost > st.Damaged+st.Lost {
		st.Damaged = f.Damaged
		st.Lost = f.Lost
		st.Kind = f.Kind
		st.ID = f.ID
		st.Part = f.Part
		st.Seq = f.Seq
	}
	return st
}

// Run scrubs repeatedly until ctx is done.
func (s *Scrub) Run(ctx context.Context, db Store) {
	if db.Rest(ctx, first) != nil {
		return
	}
	s.load(ctx, db)
	s.mu.Lock()
	wait := time.Duration(0)
	if since := time.Since(s.progress.Ended); s.progress.Place == "" && since > 0 {
		wait = db.Every - since
	}
	s.mu.Unlock()
	for ; db.Rest(ctx, max(0, wait)) == nil; wait = db.Every {
		if err := s.pass(ctx, db); err != nil && ctx.Err() == nil {
			db.Log.Warn("background scrub of the file did not finish: part of the file was not checked for corruption, and the check will be retried", "error", err)
		}
	}
	s.save(context.WithoutCancel(ctx), db, true)
}

// load reads the progress that an earlier process saved.
func (s *Scrub) load(ctx context.Context, db Store) {
	stored, err := progressNote.Read(ctx, db.Notes)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && stored != (progress{}) {
		s.progress = stored
	}
	s.saved = time.Now()
}

// pass scrubs the file once. If an earlier pass was interrupted, it continues from where that pass
// stopped.
func (s *Scrub) pass(ctx context.Context, db Store) error {
	began, slept := time.Now(), time.Now()
	read := int64(0)
	s.mu.Lock()
	from := s.progress.Place
	if from == "" {
		s.progress.Found = report.ScrubStats{}
	}
	s.mu.Unlock()
	rep, err := db.Engine.Scrub(ctx, engine.Pass{From: from, Rest: func(place string, n int64) error {
		s.mu.Lock()
		s.progress.Place, s.unsaved = place, true
		s.progress.Found.Bytes += n
		s.mu.Unlock()
		s.save(ctx, db, false)
		read += n
		rate := max(slowest, 4*db.Size()/int64(max(time.Second, db.Every)/time.Second))
		if pace.Due(rate, read, time.Now()) < shortest {
			return ctx.Err()
		}
		due := pace.Due(rate, read, slept)
		read, slept = 0, time.Now().Add(due)
		return db.Rest(ctx, due)
	}, Found: func(d *engine.Damage, stored []byte) { s.found(ctx, db, d, stored) }})
	if err != nil {
		return err
	}
	for _, d := range rep.Differs {
		db.Log.Error("the file does not contain what was written to it: the disk has lost or misplaced writes; an earlier backup contains those writes", "difference", d.String())
	}
	s.mu.Lock()
	s.progress.Found.Lost += int64(len(rep.Differs))
	last := s.progress.ScrubStats
	s.progress.ScrubStats = s.progress.Found
	s.progress.Passes = last.Passes + 1
	s.progress.Ended = time.Now()
	s.progress.Took = time.Since(began)
	s.progress.Place = ""
	s.progress.Found = report.ScrubStats{}
	s.unsaved = true
	s.mu.Unlock()
	s.save(ctx, db, true)
	return nil
}

// found logs and counts a corrupt value that the engine has reported, and saves a copy of its bytes
// for later inspection.
func (s *Scrub) found(ctx context.Context, db Store, d *engine.Damage, stored []byte) {
	if d.Part == "event" && d.Machine != "" && db.GivenUp(ctx, d.Machine, d.Seq) {
		return
	}
	kind, id := db.Split(d.Machine)
	db.Log.Error("corruption found in the file: earlier backups contain the intact data; use Store.Recover to repair a machine", "kind", kind, "id", id, "part", d.Part, "seq", d.Seq, "error", d.Why)
	s.keeping.Lock()
	defer s.keeping.Unlock()
	all, err := s.Damages(ctx, db)
	s.mu.Lock()
	f := &s.progress.Found
	f.Damaged++
	f.Kind = kind
	f.ID = id
	f.Part = d.Part
	f.Seq = d.Seq
	s.mu.Unlock()
	known := func(o report.Damage) bool { return o.Kind == kind && o.ID == id && o.Part == d.Part && o.Seq == d.Seq }
	size := len(stored)
	for _, o := range all {
		size += len(o.Bytes)
	}
	if err != nil || db.ReadOnly || slices.ContainsFunc(all, known) || len(all) >= maxDamages || size > maxBytes {
		return
	}
	all = append(all, report.Damage{Kind: kind, ID: id, Part: d.Part, Seq: d.Seq, Found: time.Now().UTC(), Why: d.Why.Error(), Bytes: slices.Clone(stored)})
	if err := damagesNote.Write(ctx, db.Notes, all); err != nil {
		db.Log.Warn("failed to save a copy of the corrupt bytes for later inspection; this causes no further loss", "error", err)
	}
}

// Damages returns the corrupt values that the scrub has recorded. They stay recorded until Forget
// or ForgetMachine removes them.
func (s *Scrub) Damages(ctx context.Context, db Store) (all []report.Damage, err error) {
	return damagesNote.Read(ctx, db.Notes)
}

// ForgetMachine removes the recorded corrupt values of one machine.
func (s *Scrub) ForgetMachine(ctx context.Context, db Store, kind, id string) error {
	s.keeping.Lock()
	defer s.keeping.Unlock()
	return damagesNote.Update(ctx, db.Notes, func(all *[]report.Damage) error {
		*all = slices.DeleteFunc(*all, func(d report.Damage) bool { return d.Kind == kind && d.ID == id })
		return nil
	})
}

// Forget removes all recorded corrupt values.
func (s *Scrub) Forget(ctx context.Context, db Store) error {
	s.mu.Lock()
	for _, st := range []*report.ScrubStats{&s.progress.ScrubStats, &s.progress.Found} {
		st.Damaged = 0
		st.Lost = 0
		st.Kind = ""
		st.ID = ""
		st.Part = ""
		st.Seq = 0
	}
	s.unsaved = true
	s.mu.Unlock()
	s.save(ctx, db, true)
	return damagesNote.Write(ctx, db.Notes, nil)
}

// save writes the scrub's progress to its note. If now is false, save does so at most once per
// saveEvery.
func (s *Scrub) save(ctx context.Context, db Store, now bool) {
	s.mu.Lock()
	if db.ReadOnly || !s.unsaved || (!now && time.Since(s.saved) < saveEvery) {
		s.mu.Unlock()
		return
	}
	current := s.progress
	s.saved, s.unsaved = time.Now(), false
	s.mu.Unlock()
	if err := progressNote.Write(ctx, db.Notes, current); err != nil {
		db.Log.Debug("failed to save the progress of the background check for corruption; after a restart, part of the check may be repeated", "error", err)
	}
}
