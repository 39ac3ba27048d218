// Package continuous provides access to the stored objects of a continuous backup. Package backup
// uses it to write, restore and prune a backup, and package offsite to compare a file with one. The
// documentation of package backup defines the terms and the format.
//
//   - A [Client] makes the requests to a [Target], and retries them.
//   - A [Generation] is parsed from the names of its objects, and its methods read those objects.
//   - A [Catalog] lists all generations, and works out how they form timelines.
//
// The tests are in package backup and in tests/continuous. The names of this package's thresholds
// begin with "backup".
package continuous
