package offsite

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
)

// This file predicts the result of Join for a file that another process still has open.

// Denied reports whether err is a definite answer of an object store, rather than an outage.
func Denied(err error) bool { return permanent(err) || refused(err) }

// Endpoint returns the endpoint of the object store at a URL, without credentials.
func Endpoint(url string) string { return addressOf(url, nil).Endpoint }

// Required reports whether the file at an absolute path can be opened only while its backup works.
func Required(path string, o backup.Options, database string) bool {
	if o.URL == "" {
		return false
	}
	s, err := New(path, o, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		return true
	}
	defer s.cancel()
	if o.Strict {
		return true
	}
	return s.lease != nil && s.validLeaseFile(database).ID == ""
}

// Preflight returns an error unless the file at an absolute path could continue the backup right
// after a handover. It writes only the probe objects. f.ID is "" if it is unknown. f.History is
// used only if moved is set, which means that the running process uses another backup, or none.
func Preflight(ctx context.Context, path string, o backup.Options, f File, moved bool) error {
	if o.URL == "" {
		return compareOpen(ctx, o.Target, f, false)
	}
	s, err := New(path, o, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("%w: %w", fs.ErrInvalid, err)
	}
	defer s.cancel()
	if err := s.checkMounted(); err != nil {
		return err
	}
	r, err := s.gate.read(ctx)
	tolerated := s.lease == nil && permanent(err) // as in admission.read
	if err != nil && !tolerated {
		return adviseNoLease(err)
	}
	leaseFileID := s.validLeaseFile(f.ID).ID
	if leaseFileID != "" && r.LeaseFileID == leaseFileID { // The backup is this file's, so it need not be read.
		return s.probeAccess(ctx)
	}
	if err := compareOpen(ctx, s.target, f, moved); err != nil {
		return err
	}
	exists := r.version != ""
	replaced := leaseFileID != "" && s.lease != nil // Another server has held the lease since this file did.
	if exists && (!r.Free || replaced) {
		return fmt.Errorf("%w: its lease was taken on %q, and the running process cannot pass it on: correct the URL, or stop the running process first", engine.ErrLocked, r.Host)
	}
	return s.probeAccess(ctx)
}

// compareOpen compares a backup with a file that is in use.
func compareOpen(ctx context.Context, target backup.Target, f File, timeline bool) error {
	if err := probeListing(ctx, target); err != nil || f.ID == "" {
		return err
	}
	generations, err := backup.List(ctx, target)
	if err != nil {
		return err
	}
	var own, other bool
	for _, g := range generations {
		own = own || g.Database == f.ID
		other = other || g.Database != ""
	}
	if other && !own {
		return otherError{misdirected: true}
	}
	if !timeline || !own {
		return nil
	}
	left, err := f.compare(ctx, target, false)
	if left != nil {
		return errOtherCopy
	}
	return err
}

var errOtherCopy = fmt.Errorf("%w: another copy of this database, such as a staging server, has written to it: correct the URL", backup.ErrStale)

func probeListing(ctx context.Context, target backup.Target) error {
	_, err := values{target, ""}.List(ctx, "probe-listing/")
	return err
}

func (s *Site) probeAccess(ctx context.Context) error {
	if err := s.checkMounted(); err != nil {
		return err
	}
	if err := probeListing(ctx, s.target); err != nil {
		return err
	}
	return s.probe(ctx)
}

// Probe returns an error if the running backup would not pass [Preflight] itself.
func (b *Backup) Probe(ctx context.Context) error {
	switch {
	case b.site != nil:
		return b.site.probeAccess(ctx)
	case b.continuous == nil:
		return nil
	case b.continuous.Stats().OtherDatabase:
		return backup.ErrOther
	}
	return probeListing(ctx, b.env.Options.Target)
}
