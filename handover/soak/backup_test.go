//go:build unix

package soak_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strconv"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

func (s *soak) backupDir() string { return filepath.Join(s.dir, "backup") }

func (s *soak) backupURL() string { return (&url.URL{Scheme: "file", Path: s.backupDir()}).String() }

// A leaseRecord is one version of the backup's lease.
type leaseRecord struct{ Free, Challenged bool }

// nextLease returns the first version of the lease that the test has not seen, if it exists. The
// directory keeps the last few versions, so even one that lasted for an instant is found.
func (s *soak) nextLease() (r leaseRecord, ok bool) {
	b, err := os.ReadFile(filepath.Join(s.backupDir(), "lease.versions", strconv.Itoa(s.leases+1), "value"))
	if errors.Is(err, fs.ErrNotExist) {
		return r, false
	}
	require.NoError(s.t, err)
	require.NoError(s.t, json.Unmarshal(b, &r))
	s.leases++
	return r, true
}

// checkLease fails the test if a process has released the lease, or has had to wait for it.
func (s *soak) checkLease() {
	for r, ok := s.nextLease(); ok; r, ok = s.nextLease() {
		require.Zero(s.t, r, "version %d of the lease", s.leases)
	}
}

// checkLeaseReleased checks that only the last version of the lease is free. That also proves that
// checkLease has seen all the others.
func (s *soak) checkLeaseReleased() {
	var last leaseRecord
	for r, ok := s.nextLease(); ok; r, ok = s.nextLease() {
		require.Zero(s.t, last, "version %d of the lease", s.leases-1)
		last = r
	}
	require.Equal(s.t, leaseRecord{Free: true}, last, "the lease after the last server has stopped")
}

// checkCopies checks that the log of the backup has no gaps, and that no unexpected full copy was
// made.
func (s *soak) checkCopies() {
	generations, err := backup.List(s.t.Context(), backup.Dir(s.backupDir()))
	require.NoError(s.t, err)
	copies := 0
	for _, g := range generations {
		copies += len(g.Copies)
		require.Empty(s.t, g.Gaps, "generation %s", g.Name)
	}
	if s.mayCopy && copies == s.copies+1 {
		s.copies++
	}
	s.mayCopy = false
	require.Equal(s.t, s.copies, copies, "full copies in %+v", generations)
}

// expectCopy allows one more full copy, and waits until the backup is complete. A release that
// opens the file and dies before it has begun its log leaves no record of what it has changed.
func (s *soak) expectCopy() {
	s.mayCopy = true
	s.await("the backup is complete", func() bool { return s.status().Complete })
}
