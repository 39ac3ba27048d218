// Package upcast finds the paths through a kind's migrations.
package upcast
