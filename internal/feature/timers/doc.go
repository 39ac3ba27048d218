// Package timers computes, fires and postpones the timers of machines.
//
// [Run] fires the timers of a kind. [TimerOf] computes the timer of a state, [NextTimer] the timer
// after a write, and [PastDeadline] the deadline of a timer that has fired. When an earlier state
// becomes current again, [Resume] adjusts its deadlines and [AddResumed] adds its record.
//
// The subpackage scheduler queues the timers, decides when to check them, and tracks the outages
// that extend them. It does not depend on package core, and reaches the states through
// [scheduler.Machines], which this package implements.
package timers
