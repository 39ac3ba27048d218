// Package verification compares a replay with what is stored.
package verification
