// Package erasing purges and redacts.
package erasing
