package salvage

import (
	"log/slog"
	"time"
)

// A Report describes what was found in a corrupt file, and how much of it is in the new file.
type Report struct {
	// Bytes is the size of the corrupt file. Unreadable is the number of those bytes that could not
	// be read from the disk.
	Bytes, Unreadable int64
	// Tree reports that the salvage found the B+tree of the file's latest transaction, which shows
	// which values are current. If Tree is false, the salvage used the latest version that it could
	// find of each value. In that case the latest writes may be missing without being reported, and
	// a recently purged machine may reappear.
	Tree bool
	// Closed reports that the last process to use the corrupt file closed it properly. If Closed is
	// false, the latest writes were stored only in the journal. If their journal entries are
	// corrupt, those writes are lost without being reported.
	Closed bool
	// Machines, Records and Snapshots count the contents of the new file. Machines includes deleted
	// ones.
	Machines, Records, Snapshots int64
	// Lost is the number of records that are known to be lost.
	Lost int64
	// Purged is the number of machines that were found but omitted because they had been purged.
	Purged int64
	// Encrypted is the number of machines whose values the salvage could not decode, because the
	// encryption key is unavailable or because a newer version of savepoint wrote them. The values
	// were copied to the new file unchanged.
	//
	// Such a machine may also have lost records to the corruption. The report includes those
	// losses, because the file's B+tree shows the range of records that each lost page held.
	// However, the salvage does not mark the lost records as gaps in the new file.
	Encrypted int64
	// Nameless is the number of machines that were left out of the new file although some of their
	// records were found. This happens if a machine's name (its kind and ID) is lost. It also
	// happens if the machine's head is lost and cannot be rebuilt because the records are
	// encrypted.
	Nameless int64
	// Damaged lists the machines that have lost data, up to a limit of 10,000.
	// DamagedMachines is the total number of such machines, including any that are not listed.
	Damaged         []Machine
	DamagedMachines int64
	Took            time.Duration
}

// A Machine is a machine that has lost data.
type Machine struct {
	// Kind and ID name the machine. If the kind has been renamed, Kind is its original name, which
	// is the one stored in the file.
	Kind, ID string
	// Seq is the seq of the machine's latest known record. It is 0 if nothing but the machine's
	// name was found, in which case the machine is not in the new file.
	Seq  uint64
	Lost []LostRecords
	// Head reports that the machine's current head was lost, and that the salvage rebuilt the head
	// from the surviving records. If the machine had records after Seq, they are lost without being
	// reported.
	Head bool
	// Newest reports that the salvaged data is enough to rebuild the machine's latest state. If
	// Newest is false, the application can roll the machine back to an earlier state by calling
	// Store.Recover with RecoverOptions.Partial.
	Newest bool
}

// LostRecords is a range of consecutive records that are lost.
type LostRecords struct {
	From, To uint64
	// At is the byte offset, in the corrupt file, of the stored value that contained the first of
	// these records. It is 0 if the offset is unknown, because no page of the file contains the
	// records.
	At int64
}

// LogValue returns the report as a group of attributes.
func (r Report) LogValue() slog.Value {
	return slog.GroupValue(slog.Int64("bytes", r.Bytes), slog.Int64("unreadable", r.Unreadable), slog.Bool("tree", r.Tree), slog.Int64("machines", r.Machines),
		slog.Int64("records", r.Records), slog.Int64("lost", r.Lost), slog.Int64("damaged machines", r.DamagedMachines), slog.Duration("time", r.Took))
}
