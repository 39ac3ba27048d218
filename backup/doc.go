// Package backup keeps a continuous backup of a database, and restores any moment of it.
//
// Options.Backup of package savepoint turns it on. Each change is stored within a second, so losing
// the host costs at most that second. Full copies are stored in chunks named by their content, so a
// copy stores only the chunks that have changed. Every moment since the oldest full copy can be
// restored.
//
// A full copy reads the entire file, so it is postponed while few changes have followed the last
// one; see [Options].Every. A period without a copy reads its own changes back from the target, and
// a full copy follows immediately if they are missing or corrupt.
//
//	Restore  writes a moment to a new file
//	List     says which moments there are
//	Check    reads everything, and compares it with what was written
//	Prune    removes old full copies, and what only they need
//
// What one opening of the database writes is a generation of the backup. It continues the generation before, if no change was
// lost in between. A restored file, and one that was written without a backup, begin with a new full copy.
//
// # Format
//
// The notation is that of docs/FORMAT.md. A generation is named after its number and the id of the era.
//
//   - generations/000012-9f3c5a1200b7d4e8/start: id of the file, position, which change of which generation it
//     continues, "copied", the time of the full copy before that change, and "made", the file's creation time, which a
//     salvage changes; then a line for each era: id and the last position before.
//   - generations/.../log/FIRST-LAST-pPOSITION-TIME-TIME: a segment: the changes FIRST to LAST, the position after
//     them, the earliest and latest time.
//   - generations/.../copies/CHANGE-pPOSITION-TIME: a full copy: its last change, position and time; then a line for
//     each chunk with its SHA-256. "tail" is "edit" if something was removed or
//     rewritten since the copy's position was taken, "record" if not, and absent if that is unknown.
//     "lsn", if present, is the LSN of its last change, from which the next generation can continue.
//   - chunks/9f/9f86...: a chunk of 131,072 bytes or less, under its SHA-256. The chunks of a copy, in order, are the
//     file.
//   - busy/9f3c5a1200b7d4e8: a full copy is being made: all chunks stay.
//
// The first three are a line of JSON, a body, and a line of "sha256 " and the SHA-256 of all before the newline in
// front of it. A segment is a sequence of changes: v time, uv LSN, uv position, bytes. The first byte is:
//
//   - g: a group, as the journal has it; also those that bypass it.
//   - v: values of meta (notes only) and history: operation 1 (0 remove all, 1 put, 2 remove), number of the bucket 1,
//     bytes key, bytes value.
//
// After a change that cannot be expressed a full copy follows.
package backup
