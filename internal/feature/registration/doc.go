// Package registration decides whether a kind may be registered, by comparing it with what the
// database has stored: versions, events, fields and phases.
//
// [Check] makes the comparison and updates the kind's note. [WarnIfNew] and [WarnUnregistered] look
// for mistyped names. [Probe] tells the command rollback what the previous release lacks.
package registration
