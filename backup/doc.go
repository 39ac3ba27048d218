// Package backup keeps a continuous backup of a database, with point-in-time recovery.
//
// Options.Backup in package savepoint enables it. Each change is stored within a second, so losing
// the host costs at most that second. Full copies are stored in content-addressed chunks, so a copy
// uploads only the chunks that have changed. Any point in time since the oldest full copy can be
// restored.
//
// A full copy reads the entire file, so it is postponed while few changes have followed the last
// one, and an idle database needs none; see [Options].Every. Once per period the backup checks
// itself: it lists the objects that a restore needs, and reads back its own changes and a sample of
// the chunks. A full copy follows immediately if anything is missing or corrupt.
//
//	Restore  writes the database as of a point in time to a new file
//	List     reports which points in time are available
//	Check    reads every object and verifies it
//	Prune    removes old full copies and the objects that only they need
//
// The changes written between one Open and the matching Close form a generation of the backup. A
// generation continues the previous one if no change was lost in between, which includes a file
// that was restored to the latest state. Any other file starts with a new full copy.
//
// # Format
//
// The notation is defined in docs/FORMAT.md. A generation is named after its number and the ID of
// its era.
//   - generations/000012-9f3c5a1200b7d4e8/start: the ID of the file, the position, and which change
//     of which generation this one continues. "next" is the LSN of the first group after that
//     change, "term" is the term of the writer's lease, "copied" is the time of the full copy
//     before that change, and "made" is the file's creation time, which a salvage changes. One line
//     per era follows, with its ID and the last position before it.
//   - generations/.../log/FIRST-LAST-pPOSITION-TIME-TIME: a segment, which contains the changes
//     FIRST to LAST. The name also gives the position after them, and their earliest and latest
//     time.
//   - generations/.../copies/CHANGE-pPOSITION-TIME: the manifest of a full copy, with its last
//     change, position and time, followed by one line per chunk with its ID. Concatenating the
//     chunks yields the file. "tail" is "edit" if something was removed or rewritten since the
//     copy's position was assigned, "record" if not, and absent if that is unknown. "lsn", if
//     present, is the LSN of the copy's last change, from which the next generation can continue.
//     "edited", if present, is the time of the first copy after the latest such edit; earlier
//     copies may contain purged data.
//   - unedited/000012-9f3c5a1200b7d4e8: optional, written by Close. It states that none of the
//     generation's changes from "first" to "last" is an edit.
//   - chunks/9f/9f86...: a chunk of at most 131,072 bytes, named by its ID.
//   - writer: the name of the generation that last wrote this object. Servers without a lease use
//     it to detect each other.
//   - busy/9f3c5a1200b7d4e8: the time, in RFC 3339, at which a full copy began. No chunks are
//     removed for a day after that time.
//
// The first four consist of a line of JSON, a body, a newline, and a line with "sha256 " and the
// SHA-256 of everything before that newline. The field "object" contains the type and the format,
// as in "savepoint backup copy 2". An unknown format is reported as ErrNewer. Segments and
// manifests are written in format 2, and read in formats 1 and 2.
//
// A chunk's ID determines how it is stored:
//   - The SHA-256 of its content: the object is the content. A manifest of format 1 lists only such
//     chunks, and later copies reuse them.
//   - The SHA-256 of the 32 bytes of that hash: if the object has the length that the manifest
//     implies, it is the content. Otherwise it is shorter, and consists of the byte d (DEFLATE) or
//     s (Snappy's block format) and the compressed content.
//
// A full-size chunk that contains only zeros has the first kind of ID, and need not be stored. A
// release that cannot read a manifest removes no chunks, so an older release never destroys any.
//
// In format 1, the body of a segment is its changes. In format 2, the JSON has only the field
// "object", and the body is the byte d or s followed by the compressed form of: uv first change, uv
// last change, uv LSN, uv position, v earliest time, v latest time, and the changes. Times are in
// microseconds. Each change is: v time, uv LSN, uv position, bytes. The first of these bytes is:
//   - g: a group, encoded as in the journal. Groups that bypass the journal are included.
//   - v: values of the buckets meta (notes only) and history, each as: operation 1 (0 remove all, 1
//     put, 2 remove), number of the bucket 1, bytes key, bytes value. Without any values, it means
//     that the file was re-encrypted.
//
// A change that cannot be expressed in this format is followed by a full copy.
package backup
