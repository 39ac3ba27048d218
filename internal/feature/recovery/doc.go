// Package recovery recovers and rebuilds machines.
package recovery
