package engine

import (
	"log/slog"
	"time"
)

// A SalvageReport describes what was found in a corrupt file and how much of it was saved to the
// new file.
type SalvageReport struct {
	// Bytes is the size of the corrupt file. Unreadable is the number of those bytes that could not
	// be read from the disk.
	Bytes, Unreadable int64
	// Tree reports that the file's latest transaction was found. If it was not, the latest version
	// of each value was chosen individually. The latest writes may then be lost undetectably, and a
	// recently purged machine may reappear.
	Tree bool
	// Closed reports that the last process closed the file. If it did not, the latest writes were
	// only in the journal, and any that are corrupt there are lost undetectably.
	Closed bool
	// Machines, Records and Snapshots count the contents of the new file. Machines includes deleted
	// ones.
	Machines, Records, Snapshots int64
	// Lost is the number of records that are known to be lost.
	Lost int64
	// Purged is the number of machines that were found but omitted because they had been purged.
	Purged int64
	// Encrypted is the number of machines whose values cannot be read, because their key is
	// unavailable or a newer version wrote them. They were copied unchanged. Their losses are
	// inferred from the missing pages, and are not recorded as gaps in the new file.
	Encrypted int64
	// Nameless is the number of machines whose records were found without the machine's name or, if
	// the records are encrypted, without a head. They are not in the new file.
	Nameless int64
	// Damaged lists up to 10,000 of the machines that are not intact, by name. DamagedMachines is
	// their total number.
	Damaged         []SalvagedMachine
	DamagedMachines int64
	Took            time.Duration
}

// A SalvagedMachine is a machine that has lost data.
type SalvagedMachine struct {
	Kind, ID string // as stored in the file: a renamed kind has its original name
	Seq      uint64 // the latest known record; 0 if only the name is left, and the new file omits the machine
	Lost     []LostRecords
	// Head reports that the latest head was lost and was rebuilt from the records. Records after
	// Seq may have been lost undetectably.
	Head bool
	// Newest reports that the remaining data is enough to rebuild the latest state. If it is not,
	// the application can recover the machine by calling Store.Recover with the Partial option.
	Newest bool
}

// LostRecords is a range of consecutive records that are lost.
type LostRecords struct {
	From, To uint64
	// At is the offset in the corrupt file of the value that contained the first lost record. It is
	// 0 if the offset is unknown because no page of the file contains the records.
	At int64
}

// LogValue returns the report as a group of attributes.
func (r SalvageReport) LogValue() slog.Value {
	return slog.GroupValue(slog.Int64("bytes", r.Bytes), slog.Int64("unreadable", r.Unreadable), slog.Bool("tree", r.Tree), slog.Int64("machines", r.Machines),
		slog.Int64("records", r.Records), slog.Int64("lost", r.Lost), slog.Int64("damaged machines", r.DamagedMachines), slog.Duration("time", r.Took))
}
