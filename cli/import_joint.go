package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/sides"
)

// maxSkew is how many microseconds the sides of a transaction of savepoint 0.8.0 or earlier may be
// apart.
const maxSkew = int64(time.Second / time.Microsecond)

// A jointRecord is a record of a transaction across machines that the import has stored.
type jointRecord struct {
	machine *importedMachine
	time    int64
	tx      record.Transaction
}

// sidesOfImport collects what an import shows of transactions across machines.
type sidesOfImport struct {
	allowed   bool // the user accepts a single side
	input     *jsonl.Checker
	populated bool // the database had machines
	records   []jointRecord

	// hidden is the time up to which some machine has only snapshots, which may contain the other
	// side of any transaction. It is 0 if there is no such machine.
	hidden int64
}

// begin notes what db holds before lines are stored in it.
func (s *sidesOfImport) begin(ctx context.Context, db *savepoint.DB) error {
	kinds, err := db.Kinds(ctx)
	s.populated = slices.ContainsFunc(kinds, func(k savepoint.KindInfo) bool { return k.Machines+k.Deleted > 0 })
	return err
}

// add notes a line that has been stored. It must be called before m.latest is advanced.
func (s *sidesOfImport) add(m *importedMachine, l *jsonl.Line) {
	if l.Joint && l.History {
		s.records = append(s.records, jointRecord{m, l.Time, l.Transaction})
	}
	if l.Snapshot != nil && m.at > m.latest {
		s.hidden = max(s.hidden, l.Time)
	}
}

// check returns an error if only one side of some transactions has been added. A single export in an
// empty database is consistent: it lacks the other machines entirely, as it does after their purge.
func (s *sidesOfImport) check() error {
	if s.allowed || (!s.populated && s.input.Exports <= 1) {
		return nil
	}
	if n := s.countOneSided(); n > 0 {
		return fmt.Errorf("the import adds only one side in %s, so what was traded may exist twice or not at all: "+
			"export those machines together, or pass -one-sided if the other side is imported separately, is already in the database, or no longer exists",
			sides.Records(n, nil))
	}
	return nil
}

// countOneSided returns how many of the records lack another side of their transaction.
func (s *sidesOfImport) countOneSided() (n int) {
	var unidentified []jointRecord
	machines := map[uint64]map[*importedMachine]bool{}
	for _, r := range s.records {
		if r.tx.ID == 0 {
			unidentified = append(unidentified, r)
		} else if machines[r.tx.ID] == nil {
			machines[r.tx.ID] = map[*importedMachine]bool{r.machine: true}
		} else {
			machines[r.tx.ID][r.machine] = true
		}
	}
	for _, r := range s.records {
		if len(machines[r.tx.ID]) < int(r.tx.Machines) && r.time > s.hidden {
			n++
		}
	}
	return n + s.countAlone(unidentified)
}

// countAlone returns how many of the records have none of another machine at about the same time,
// which is all that is known of a transaction without an ID. It sorts the records.
func (s *sidesOfImport) countAlone(records []jointRecord) (n int) {
	slices.SortFunc(records, func(a, b jointRecord) int { return cmp.Compare(a.time, b.time) })
	for start, end := 0, 0; start < len(records); start = end {
		for end < len(records) && records[end].machine == records[start].machine {
			end++
		}
		for _, r := range records[start:end] {
			follows := start > 0 && r.time-records[start-1].time <= maxSkew
			precedes := end < len(records) && records[end].time-r.time <= maxSkew
			if !follows && !precedes && r.time > s.hidden {
				n++
			}
		}
	}
	return n
}
