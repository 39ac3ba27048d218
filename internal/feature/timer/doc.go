// Package timer computes, fires and postpones one machine's timer.
package timer
