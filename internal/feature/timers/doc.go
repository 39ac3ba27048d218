// Package timers computes, fires and postpones one machine's timer.
package timers
