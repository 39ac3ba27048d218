package swarm

import (
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// shrink returns the smallest run that it finds within limit which fails in the same way as o. It
// removes ever shorter stretches of operations, features and lowered thresholds, until nothing more
// can be removed.
func shrink(o outcome, limit time.Duration, play func(plan) outcome) outcome {
	deadline := time.Now().Add(limit)
	progress := true
	try := func(on featureSet, ops []op, lowered threshold.Values) {
		if !time.Now().Before(deadline) {
			return
		}
		smaller := play(plan{o.plan.seed, on, ops, lowered})
		if smaller.failure != nil && smaller.failure.Kind == o.failure.Kind {
			o, progress = smaller, true
		}
	}
	dropOps := func(size int) {
		for i := len(o.plan.ops) - size; i >= 0; i -= size {
			try(o.plan.on, slices.Delete(slices.Clone(o.plan.ops), i, i+size), o.plan.lowered)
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
			try(fewer, o.plan.ops, o.plan.lowered)
		}
	}
	dropThresholds := func() {
		for size := (len(o.plan.lowered) + 1) / 2; size > 0 && o.plan.on["thresholds"]; size /= 2 {
			for names := range slices.Chunk(slices.Sorted(maps.Keys(o.plan.lowered)), size) {
				fewer := maps.Clone(o.plan.lowered)
				for _, name := range names {
					delete(fewer, name)
				}
				try(o.plan.on, o.plan.ops, fewer)
			}
		}
	}
	for progress {
		progress = false
		dropThresholds()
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
