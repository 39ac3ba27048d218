// Package history finds and reads past states, undoes and forks.
package history
