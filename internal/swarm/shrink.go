package swarm

import (
	"maps"
	"slices"
	"time"
)

// shrink returns the smallest run that it finds within limit which fails in the same way as o. It
// removes ever shorter stretches of operations, and features, until nothing more can be removed.
func shrink(o outcome, limit time.Duration, play func(plan) outcome) outcome {
	deadline := time.Now().Add(limit)
	progress := true
	try := func(on featureSet, ops []op) {
		if !time.Now().Before(deadline) {
			return
		}
		smaller := play(plan{o.plan.seed, on, ops})
		if smaller.failure != nil && smaller.failure.Kind == o.failure.Kind {
			o, progress = smaller, true
		}
	}
	dropOps := func(size int) {
		for i := len(o.plan.ops) - size; i >= 0; i -= size {
			try(o.plan.on, slices.Delete(slices.Clone(o.plan.ops), i, i+size))
		}
	}
	dropFeatures := func() {
		for _, f := range features {
			if !o.plan.on[f.name] {
				continue
			}
			fewer := maps.Clone(o.plan.on)
			delete(fewer, f.name)
			fewer.prune()
			try(fewer, o.plan.ops)
		}
	}
	for progress {
		progress = false
		for size := len(o.plan.ops) / 2; size > 4; size /= 2 {
			dropOps(size)
		}
		dropFeatures()
		for size := 4; size > 0; size /= 2 {
			dropOps(size)
		}
	}
	return o
}
