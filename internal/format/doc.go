// Package format encodes and decodes the stored values of a bbolt file and the steps in its journal. docs/FORMAT.md
// describes the bytes. The files of the package, by subject:
//
//	value.go                        the header of every value, and how its payload is compressed
//	dictionary.go                   the compression of snapshots with what machines have in common
//	piece.go                        a payload that is too long for one value
//	block.go                        consecutive events of one machine
//	indexpage.go                    the order of records, and what queries skip pages by
//	journalstep.go journalpack.go   the steps of a group in the journal, and how a group is compressed
//
// # Format 1
//
// Opening a file of format 1 for writing moves it to format 2, in the transaction that marks it as open. It makes
// missing buckets, sums, and copies of up to 64 MiB of bases; other values get the new form when they change. There is
// no way back. Opening for reading changes nothing. Format 1 differs in these values:
//
//   - buckets: positions, indexes, numbers, dictionaries, copies, bases, history may be missing; there are no sums.
//   - file: the version is the rest.
//   - counters, state of the journal: no fields.
//   - counts of machines: type 11, key versions, without phases.
//   - index page, page summary: shape 1, no fields.
//   - caller's part of a head: shape 1, ends after the gaps.
//   - snapshot: shape 1: its keys have no life, and the state follows them.
//   - event: error is also the report of a recovery, as JSON, and the reason of a Save.
//   - ring: format 1, no stamps. A record is magic 4, length 4, LSN 8, CRC of these and the payload 4, CRC of the 20
//     bytes before 4, payload.
//   - group of the journal: shape 1, no fields.
//   - note kind/NAME: State and Events have the last shapes only; Old marks such a kind.
//   - note feed/NAME: the position alone, 8 bytes.
package format
