// Package archiving reads and writes the segments of Options.Archive, which hold the records that
// were removed from a machine's log. Package retention decides which records those are.
//
// [PutSegment], [ListSegments] and [DeleteSegment] call the application's archive. [Unarchive] puts
// a machine's records back, and [CompactedError] tells a reader that this is needed.
package archiving
