// Package erasure removes data from the database, and from its copies in the archive and the
// mirrors.
//
// [Purge] removes an entire machine. [Redact] rewrites records, and the states that the library has
// derived from them. Package retention purges expired machines with the steps of Purge, such as
// [QueuePurge] and [ForgetPurged].
//
// The subpackage shredding encrypts each machine with a key of its own, so that deleting the key
// makes the machine unreadable in every copy of the file. It does not depend on package core.
package erasure
