// Package migration migrates all machines of a kind to its current version, and rolls them back to
// an older one.
//
// [Migrate] does either, or tries it in a dry run, and [Status] counts the machines by version.
// [HandBack] prepares all kinds for the previous release, on behalf of the command rollback. A
// rollback can outlast a process, so Register calls [NoteRelease] and Shutdown calls
// [PrepareRollbacks] and [CloseRollbacks].
//
// [Structs] and [Check] help an application to write and test a single migration.
package migration
