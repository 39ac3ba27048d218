// Package record encodes and decodes the values that the core passes to an engine as bytes:
// events, heads and snapshots. The encoding is canonical, and a digest chains the records of each
// machine. docs/internals/FORMAT.md describes the byte layout. The files of the package, by subject:
//
//	envelope.go            events, and the parts of them that queries filter on
//	head.go snapshot.go    heads and their tokens; snapshots and their idempotency keys
//	digest.go seal.go      digests of records and states; the checksum of heads and snapshots
//	fields.go              extension fields
//	statetail.go           a state stored as an earlier state plus the records after it
//	secret.go              per-machine encryption, for machines that can be erased
//	key.go                 the key under which an engine stores a machine
//	micros.go              the stored form of a time
//	strings.go             fixed strings that are stored in databases
package record
