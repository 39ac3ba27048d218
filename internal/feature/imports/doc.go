// Package imports adds records and snapshots that another database or application has written.
//
// [Put] is the only entry point, and imports one of them at a time. An export may have been played
// under other rules than this release has; rules.go handles that case.
package imports
