// Package format encodes and decodes the values stored in a bbolt file and the steps in its
// journal. docs/FORMAT.md describes the byte layout. The files of the package, by subject:
//
//	value.go                        the header of every value, and payload compression
//	dictionary.go                   snapshot compression with a dictionary shared by machines
//	piece.go                        splitting a payload that is too long for one value
//	block.go                        blocks of consecutive events of one machine
//	indexpage.go                    the global order of records, and page summaries for queries
//	journalstep.go journalpack.go   the steps of a journal group, and group compression
//
// # Format 1
//
// Opening a format 1 file for writing upgrades it to format 2, in the transaction that marks the
// file as open. The upgrade creates the missing buckets, the checksums, and copies of up to 64 MiB
// of bases. Other values are converted when they next change. The upgrade cannot be undone. Opening
// a file for reading changes nothing. Format 1 differs as follows:
//
//   - buckets: positions, indexes, numbers, dictionaries, copies, bases and history may be missing,
//     and there are no bucket checksums.
//   - file: the version takes up the rest of the value.
//   - counters and journal state: no extension fields.
//   - machine counts: type 11, key versions, without phases.
//   - index page and page summary: shape 1, no extension fields.
//   - caller's part of a head: shape 1, which ends after the gaps.
//   - snapshot: shape 1, in which keys have no life and the state directly follows them.
//   - event: the error field also holds a recovery's report, as JSON, and the reason for a Save.
//   - ring: format 1, no stamps. A record consists of magic (4 bytes), length (4), LSN (8), a CRC
//     of these and the payload (4), a CRC of the preceding 20 bytes (4), and the payload.
//   - journal group: shape 1, no extension fields.
//   - note kind/NAME: State and Events hold only the latest shapes; Old marks such a kind.
//   - note feed/NAME: only the position, in 8 bytes.
package format
