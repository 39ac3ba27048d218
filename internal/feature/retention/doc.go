// Package retention removes old records and expired machines.
//
// [Compact] shortens the log of one machine. [Register] puts a kind under its retention policy,
// [Retain] applies the policies immediately, and [PreviewExpiry] lists what
// RetentionPolicy.PurgeAfter would delete.
//
// The subpackage retainer measures ages, schedules the passes and decides what to remove. It does
// not depend on package core, and changes machines through [retainer.Machines], which this package
// implements.
//
// Package archiving stores the removed records, and brings them back.
package retention
