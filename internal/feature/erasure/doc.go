// Package erasure purges and redacts.
package erasure
