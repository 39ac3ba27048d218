// Package transfer copies the entire contents of one engine to another, such as from a file to
// PostgreSQL or etcd, and back. Machines keep their keys, heads and snapshots, and their records
// keep their seqs, positions and times. Notes are copied too, including what the database knows
// about kinds and feed readers. The target assigns its own machine numbers (engine.Head.Number).
//
// Feed readers use a database's [engine.History] to check that a saved position came from that
// database. If the target has an Inherit method, as the PostgreSQL and etcd engines do, it adopts
// the source's timeline, so that saved positions remain valid. Otherwise the target keeps its own
// timeline.
//
// An interrupted copy resumes where it stopped. Repeating a copy brings the target up to date, and
// copies only the machines that have changed. You can therefore copy most of a database while a
// server is using it. Then stop the server, repeat the copy to transfer the rest, and start a
// server on the target. Once that server has written to it, [Copy] rejects the target.
package transfer
