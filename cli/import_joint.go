package cli

import (
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/text/sides"
)

// A jointRecord is a record of a transaction across machines that the import has stored.
type jointRecord struct {
	machine *importedMachine
	time    int64
}

// maxSkew is how many microseconds the sides of a transaction of 0.8.0 or earlier may be apart.
const maxSkew = 1e6

// warnOfSides warns if the import has stored only one side of some transactions.
func (i *importer) warnOfSides() {
	if n := countOneSided(i.joint); n > 0 {
		i.c.note("the import has stored only one side in %s: check that nothing that was traded exists twice or is missing",
			sides.Records(n, nil))
	}
}

// countOneSided returns how many of the records have none of another machine at about the same
// time. An export does not say more about their transactions. It sorts the records.
func countOneSided(records []jointRecord) (n int) {
	slices.SortFunc(records, func(a, b jointRecord) int { return cmp.Compare(a.time, b.time) })
	for start, end := 0, 0; start < len(records); start = end {
		for end < len(records) && records[end].machine == records[start].machine {
			end++
		}
		for _, r := range records[start:end] {
			follows := start > 0 && r.time-records[start-1].time <= maxSkew
			precedes := end < len(records) && records[end].time-r.time <= maxSkew
			if !follows && !precedes {
				n++
			}
		}
	}
	return n
}
