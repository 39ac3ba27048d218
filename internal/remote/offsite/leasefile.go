package offsite

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// A leaseFile is the content of the .lease file next to a database file. It records that the
// database file was the last to hold the lease, as far as this host knows. With a lease file, the
// database may start while the object store is down, and after a crash it need not wait for the
// lease to expire. Nothing else depends on the lease file, so it is safe to remove.
//
// If the file's path is a symbolic link, the lease file is next to its target.
type leaseFile struct {
	ID        string          `json:"id"`
	Location  string          `json:"location"`
	Endpoint  *string         `json:"endpoint"` // nil if an earlier release wrote the lease file
	Database  string          `json:"database"`
	Directory ownership.Place `json:"directory"`
	// Unused means that the latest server ran without the backup.
	Unused bool `json:"unused,omitzero"`
	// Link is a link to the file, next to which an earlier release has put a copy; see revoked.
	Link string `json:"link,omitzero"`
}

const leaseFileSuffix = ".lease"

// loadLeaseFile returns the ID in the lease file, or "" if there is none for this database and
// location. A lease file records the identity of its directory, so it is not valid in a copy of
// that directory elsewhere. It stays valid if the directory's volume moves to another host. A lease
// file without an endpoint gets the current one.
func (s *Site) loadLeaseFile(database string) string {
	was := s.validLeaseFile(database)
	if was.ID == "" {
		return ""
	}
	// Without an endpoint, the lease file would stay valid for all of them. With a link, it would
	// depend on the copy there.
	if was.Endpoint == nil || was.Unused || was.Link != "" {
		s.writeLeaseFile(was.ID, database)
	}
	return was.ID
}

// validLeaseFile is like loadLeaseFile, but returns the lease file, and changes nothing.
func (s *Site) validLeaseFile(database string) leaseFile {
	if was := localLeaseFile(s.path); was.Database == database && s.isAt(was) {
		return was
	}
	return leaseFile{}
}

// isAt reports whether a lease file is for the location of s.
func (s *Site) isAt(was leaseFile) bool {
	if was.Location != s.Location() {
		return false
	}
	return was.Endpoint == nil || *was.Endpoint == s.address().Endpoint
}

// localLeaseFile returns the lease file of the database file at path, if it has a valid one.
//
// A lease file that an earlier release has left only next to a link does not count. That is safe,
// because a lease file only ever spares a server the wait for the lease.
func localLeaseFile(path string) leaseFile {
	was, _ := readLeaseFile(path) // Without a lease file, a start only requires the backup to be reachable.
	if was.revoked() {
		return leaseFile{}
	}
	return was
}

// revoked reports whether the copy next to a link has been removed while the link remains. Some
// earlier releases removed only that copy when they lost the lease.
func (f leaseFile) revoked() bool {
	return f.Link != "" && ownership.Taken(f.Link) && !ownership.Taken(f.Link+leaseFileSuffix)
}

// leaseFileOf returns the path of the lease file of the database file at path.
func leaseFileOf(path string) string { return beside.Locate(path).Real + leaseFileSuffix }

// readLeaseFile returns the lease file of the database file at path, if it was written in its
// directory. It returns an error if the lease file may exist and cannot be read.
func readLeaseFile(path string) (was leaseFile, err error) {
	name := leaseFileOf(path)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return leaseFile{}, nil
	}
	if err != nil || json.Unmarshal(b, &was) != nil {
		return leaseFile{}, err
	}
	then, now := was.Directory, ownership.PlaceOf(filepath.Dir(name))
	sameHostAndPath := then.Host == now.Host && then.Path == now.Path
	sameDirectory := then.Number == now.Number && then.Born == now.Born && now.Born != 0
	if sameHostAndPath || sameDirectory {
		return was, nil
	}
	return leaseFile{}, nil
}

// LastLease returns the location of the backup whose lease the file at path held last, and the ID
// of the database. Both are "" if there is no lease file. unused means that a server has since run
// without that backup.
func LastLease(path string) (location, database string, unused bool) {
	was := localLeaseFile(path)
	return was.Location, was.Database, was.Unused
}

// markUnused records in the lease file, if there is one, that the file runs without that backup.
func markUnused(path string) error {
	was := localLeaseFile(path)
	if was.ID == "" || was.Unused {
		return nil
	}
	was.Unused = true
	return was.write(path)
}

// write stores f as the lease file of the database file at path.
func (f leaseFile) write(path string) error {
	name := leaseFileOf(path)
	f.Directory = ownership.PlaceOf(filepath.Dir(name))
	f.Link = ""
	return atomicfile.Write(name, func(w io.Writer) error { return json.NewEncoder(w).Encode(f) })
}

// KeepLeaseFile returns a function that restores the current lease file of the file at path. A
// successor with another URL may replace the lease file and then fail. Without it, the old process
// would wait for its own lease to expire.
func KeepLeaseFile(path string) (restore func() error) {
	was := localLeaseFile(path)
	return func() error {
		if was.ID == "" || localLeaseFile(path).ID == was.ID {
			return nil
		}
		return was.write(path)
	}
}

func (s *Site) writeLeaseFile(id, database string) {
	now := leaseFile{ID: id, Location: s.Location(), Endpoint: new(s.address().Endpoint), Database: database}
	if err := now.write(s.path); err != nil {
		s.log.Warn("cannot write the .lease file next to the database: no data is affected, but the next start may require the backup to be reachable", "error", err)
	}
}

// removeLeaseFile removes the lease file for this location. What happens here says nothing about
// the lease of another one. A lease file that cannot be read may be for this location, so it is
// removed too.
func (s *Site) removeLeaseFile() {
	if was, unread := readLeaseFile(s.path); unread == nil && !s.isAt(was) {
		return
	}
	if err := atomicfile.Remove(leaseFileOf(s.path)); err != nil {
		s.log.Warn("another server has taken over the backup's lease, but the .lease file next to this database cannot be removed: remove it, or this server could start again with outdated data while the backup is unreachable", "error", err)
	}
}
