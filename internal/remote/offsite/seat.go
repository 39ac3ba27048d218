package offsite

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// A seat is the content of the .lease file next to a database file. It records that the database
// file was the last to hold the lease, as far as this host knows. With a seat, the database may
// start while the object store is down, and after a crash it need not wait for the lease to expire.
// Nothing else depends on the seat, so it is safe to remove.
//
// If the file's path is a symbolic link, there are two copies: one next to the target, for
// processes with another link, and one next to the link, for earlier releases.
type seat struct {
	ID        string          `json:"id"`
	Location  string          `json:"location"`
	Endpoint  *string         `json:"endpoint"` // nil if an earlier release wrote the seat
	Database  string          `json:"database"`
	Directory ownership.Place `json:"directory"`
	// Unused means that the latest server ran without the backup. Earlier releases ignore it.
	Unused bool `json:"unused,omitzero"`
	// Link is the file's other path, if that has a copy too: the link, or its target.
	Link string `json:"link,omitzero"`
}

const seatSuffix = ".lease"

// readSeat returns the ID of the seat, or "" if there is none for this database and location. A
// seat records the identity of its directory, so it is not valid in a copy of that directory
// elsewhere. It stays valid if the directory's volume moves to another host. A seat without an
// endpoint gets the current one.
func (s *Site) readSeat(database string) string {
	was := s.validSeat(database)
	// Without an endpoint, the seat would stay valid for all of them.
	if was.ID != "" && (was.Endpoint == nil || was.Unused || !was.isComplete(s.path)) {
		s.writeSeat(was.ID, database)
	}
	return was.ID
}

// validSeat is like readSeat, but returns the seat, and changes nothing.
func (s *Site) validSeat(database string) seat {
	if was := localSeat(s.path); was.Database == database && s.isAt(was) {
		return was
	}
	return seat{}
}

// isAt reports whether a seat is for the location of s.
func (s *Site) isAt(was seat) bool {
	return was.Location == s.Location() && (was.Endpoint == nil || *was.Endpoint == s.address().Endpoint)
}

// localSeat returns the seat of the database file at path. Of two copies, the later one counts,
// because an earlier release updates only one.
func localSeat(path string) (latest seat) {
	var written time.Time
	for _, path := range beside.Locate(path).Paths("") {
		info, err := os.Stat(path + seatSuffix)
		if was := seatAt(path); err == nil && was.ID != "" && !was.revoked() && !info.ModTime().Before(written) {
			latest, written = was, info.ModTime()
		}
	}
	return latest
}

// revoked reports whether the other copy has been removed while its path remains. A process that
// loses the lease does not know of other links, and an earlier release does not know of the target.
func (s seat) revoked() bool {
	return s.Link != "" && ownership.Taken(s.Link) && !ownership.Taken(s.Link+seatSuffix)
}

// isComplete reports whether s is stored next to each path of the file at path.
func (s seat) isComplete(path string) bool {
	file := beside.Locate(path)
	if !file.IsLink() {
		return true
	}
	real := seatAt(file.Real)
	return real.ID == s.ID && real.Link == file.Link() && seatAt(file.Given).ID == s.ID
}

// seatAt returns the seat next to path, if it was written in that directory.
func seatAt(path string) seat {
	was, _ := readSeatAt(path) // Without a seat, a start only requires the backup to be reachable.
	return was
}

// readSeatAt is like seatAt, but returns an error if the file may exist and cannot be read.
func readSeatAt(path string) (was seat, err error) {
	b, err := os.ReadFile(path + seatSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return seat{}, nil
	}
	if err != nil || json.Unmarshal(b, &was) != nil {
		return seat{}, err
	}
	then, now := was.Directory, ownership.PlaceOf(filepath.Dir(path))
	if (then.Host == now.Host && then.Path == now.Path) || (then.Number == now.Number && then.Born == now.Born && now.Born != 0) {
		return was, nil
	}
	return seat{}, nil
}

// LastSeat returns the location of the backup whose lease the file at path held last, and the ID
// of the database. Both are "" if there is no seat. unused means that a server has since run
// without that backup.
func LastSeat(path string) (location, database string, unused bool) {
	was := localSeat(path)
	return was.Location, was.Database, was.Unused
}

// markUnused records in the seat, if there is one, that the file runs without that backup.
func markUnused(path string) error {
	was := localSeat(path)
	if was.ID == "" || was.Unused {
		return nil
	}
	was.Unused = true
	return was.write(path)
}

// write stores s next to each path of the file at path.
func (s seat) write(path string) error {
	file := beside.Locate(path)
	if !file.IsLink() {
		return s.writeAt(path, "")
	}
	if err := s.writeAt(file.Given, file.Real); err != nil {
		return errors.Join(err, s.writeAt(file.Real, ""))
	}
	if err := s.writeAt(file.Real, file.Link()); err != nil {
		return errors.Join(err, s.writeAt(file.Given, ""))
	}
	return nil
}

// writeAt stores s next to path. other is the path that has the other copy, or "".
func (s seat) writeAt(path, other string) error {
	s.Directory, s.Link = ownership.PlaceOf(filepath.Dir(path)), other
	return atomicfile.Write(path+seatSuffix, func(w io.Writer) error { return json.NewEncoder(w).Encode(s) })
}

// KeepSeat returns a function that restores the current seat of the file at path. A successor with
// another URL may replace the seat and then fail. Without it, the old process would wait for its
// own lease to expire.
func KeepSeat(path string) (restore func() error) {
	was := localSeat(path)
	return func() error {
		if was.ID == "" || localSeat(path).ID == was.ID {
			return nil
		}
		return was.write(path)
	}
}

func (s *Site) writeSeat(id, database string) {
	now := seat{ID: id, Location: s.Location(), Endpoint: new(s.address().Endpoint), Database: database}
	if err := now.write(s.path); err != nil {
		s.log.Warn("cannot write the .lease file next to the database: no data is affected, but the next start may require the backup to be reachable", "error", err)
	}
}

// removeSeat removes the seat for this location. What happens here says nothing about the lease of
// another one. A seat that cannot be read may be for this location, so it is removed too.
func (s *Site) removeSeat() {
	var err error
	for _, path := range beside.Locate(s.path).Paths("") {
		was, unread := readSeatAt(path)
		if unread != nil || s.isAt(was) {
			err = errors.Join(err, atomicfile.Remove(path+seatSuffix))
		}
	}
	if err != nil {
		s.log.Warn("another server has taken over the backup's lease, but the .lease file next to this database cannot be removed: remove it, or this server could start again with outdated data while the backup is unreachable", "error", err)
	}
}
