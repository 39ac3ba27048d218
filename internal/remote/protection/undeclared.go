package protection

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/mirror"
)

// Earlier releases send no Inventory. What can be seen of such a process is the lease file and, on
// Linux, the environment with which it was started. An application need not use a variable, so only
// a difference between the two environments counts.

// startedWith returns the external stores that the initial environment of a process names, and its
// offsite.DropVariable. It keeps nothing else. The result is nil if the environment is not visible.
func startedWith(pid int, path string) (inv *Inventory, allowed string) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	if err != nil {
		return nil, ""
	}
	s := Setup{Path: path}
	for entry := range strings.SplitSeq(string(b), "\x00") {
		switch name, value, _ := strings.Cut(entry, "="); name {
		case "BACKUP_URL":
			s.Backup.URL = value
		case "BACKUP_DIRECTORY":
			s.Backup.Directory = value
		case "KEY_STORE_URL":
			s.KeyStoreURL = value
		case "SNAPSHOT_STORES":
			for _, dir := range filepath.SplitList(value) {
				s.Mirrors = append(s.Mirrors, mirror.Dir(dir))
			}
		case offsite.DropVariable:
			allowed = value
		}
	}
	return s.Declare(), allowed
}

// without returns the external stores of inv that other lacks, or none if either is nil.
func (inv *Inventory) without(other *Inventory) []Store {
	if inv == nil || other == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(inv.Stores), func(s Store) bool {
		_, ok := other.find(s)
		return ok
	})
}

// Infer returns the argument of Check for an old process that has sent no Inventory.
func (s *Setup) Infer(pid int) *Inventory {
	theirs, _ := startedWith(pid, s.Path)
	ours, _ := startedWith(os.Getpid(), s.Path)
	old := &Inventory{Stores: theirs.without(ours), inferred: true}
	location, database, unused := offsite.LastLease(s.Path)
	old.Database = database
	// A backup without a lease leaves the lease file of an earlier one in place.
	environmentNamesBackup := theirs != nil && len(theirs.ofKind(kindBackup)) > 0
	if location != "" && !unused && !environmentNamesBackup {
		old.Stores = append(old.Stores, storeAt(kindBackup, location))
	}
	return old
}

// CheckUndeclared returns an error if a new process that has sent no Inventory, and will check
// nothing itself, must not replace this one.
func (s *Setup) CheckUndeclared(pid int, log *slog.Logger) error {
	theirs, allowed := startedWith(pid, s.Path)
	ours, _ := startedWith(os.Getpid(), s.Path)
	v := &verdict{allowed: allowed, log: log}
	used := s.Declare()
	for _, was := range ours.without(theirs) {
		switch _, ok := used.find(was); {
		case !ok:
		case len(theirs.ofKind(was.Kind)) < len(ours.ofKind(was.Kind)):
			v.drop(was.name(), errDropped(was))
		default:
			v.drop(was.name(), errUnchecked(was))
		}
	}
	if len(used.Stores) > 0 && !v.unlisted {
		log.Warn("handover: the new process has an earlier release of savepoint, which does not test its backup and other external stores before it takes over; check its health afterwards", "pid", pid)
	}
	return v.err()
}

func errUnchecked(was Store) error {
	return fmt.Errorf("the new process replaces %v, which cannot be checked because one of the processes has an earlier release of savepoint", was)
}
