// Package closing stores the snapshots that Close takes.
package closing
