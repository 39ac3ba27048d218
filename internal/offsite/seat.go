package offsite

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/ownership"
)

// A seat is the content of the .lease file next to a database file. It records that the database
// file was the last to hold the lease, as far as this host knows. With a seat, the database may
// start while the store is down, and after a crash it need not wait for the lease to expire.
// Nothing else depends on the seat, so it is safe to remove.
type seat struct {
	ID        string          `json:"id"`
	Location  string          `json:"location"`
	Endpoint  *string         `json:"endpoint"` // nil if an earlier release wrote the seat
	Database  string          `json:"database"`
	Directory ownership.Place `json:"directory"`
}

func (s *Site) seatPath() string { return s.path + ".lease" }

// readSeat returns the ID of the seat, or "" if there is none for this database and location. A
// seat records the identity of its directory, so it is not valid in a copy of that directory
// elsewhere. It stays valid if the directory's volume moves to another host. A seat without an
// endpoint gets the current one.
func (s *Site) readSeat(database string) string {
	var was seat
	if b, err := os.ReadFile(s.seatPath()); err != nil || json.Unmarshal(b, &was) != nil {
		return ""
	}
	then, now := was.Directory, ownership.PlaceOf(filepath.Dir(s.path))
	same := then.Host == now.Host && then.Path == now.Path || then.Number == now.Number && then.Born == now.Born && now.Born != 0
	moved := was.Location != s.Location() || was.Endpoint != nil && *was.Endpoint != s.address().Endpoint
	if !same || was.Database != database || moved {
		return ""
	}
	if was.Endpoint == nil { // Otherwise the seat would stay valid for every endpoint.
		s.writeSeat(was.ID, database)
	}
	return was.ID
}

func (s *Site) writeSeat(id, database string) {
	now := seat{id, s.Location(), new(s.address().Endpoint), database, ownership.PlaceOf(filepath.Dir(s.path))}
	if err := atomicfile.Write(s.seatPath(), func(w io.Writer) error { return json.NewEncoder(w).Encode(now) }); err != nil {
		s.log.Warn("cannot write the .lease file next to the database: no data is affected, but the next start will require the backup to be reachable", "error", err)
	}
}

func (s *Site) removeSeat() {
	if err := atomicfile.Remove(s.seatPath()); err != nil {
		s.log.Warn("another server has taken over the backup's lease, but the .lease file next to this database cannot be removed: remove it, or this server could start again with outdated data while the backup is unreachable", "error", err)
	}
}
