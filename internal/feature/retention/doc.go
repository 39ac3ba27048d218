// Package retention compacts and expires machines.
package retention
