// Package offsite ties a database file to the location that Options.Backup.URL names: it holds the
// lease, restores a missing file, rejects a file that is older than the backup, and keeps the
// archive and the key store at URLs.
//
// savepoint.Open calls [New], [Site.Restore], opens the file with a continuous backup on
// [Site.Target], and calls [Site.Join]. Close calls [Site.Leave].
//
// # Format
//
// In addition to the objects of package backup, the location contains:
//
//   - lease: one line of JSON; see leaseRecord.
//   - probe: any content. It is written to test whether the store honors conditions.
//   - archive/...: the files of archive.Dir.
//
// The last holder of the lease has a file with the suffix .lease next to its database; see seat.
package offsite
