// Package migration migrates all machines of a kind, and rolls them back.
package migration
