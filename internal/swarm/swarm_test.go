package swarm

import "testing"

// TestSwarm runs the swarm on files and on the memory engine.
func TestSwarm(t *testing.T) {
	Run(t, Config{Quick: 12, Full: 40_000, Cover: 200})
}
