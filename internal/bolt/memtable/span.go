package memtable

// Span locates one machine's write within the payload of an [Entry].
type Span struct {
	Machine   string // the machine key
	Hint      *Hint  // may be nil
	From, To  int    // offsets in the payload; the write's length precedes From
	HeadSize  int    // bytes of the key and head, which the machine's next write replaces
	Creates   bool   // the machine is new
	Snapshots bool   // snapshots are stored or dropped
}

// Hint remembers where a machine is in a memtable, which saves [Table.Add] a lookup. Add updates
// it. The zero value is ready for use. A Hint must be used for only one machine and one Table.
type Hint struct {
	generation uint64 // 0 = not in any generation
	at         int32  // index in generation.latest
}
