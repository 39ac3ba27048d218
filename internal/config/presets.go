package config

import (
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// presets are the named sets of options.
var presets = map[string]Options{
	"high_reliability": {Strategy: savepoint.Hybrid, Snapshot: SnapshotPolicy{Every: 2 * time.Minute, Keep: 10}},
	"high_performance": {Strategy: savepoint.SnapshotOnly, Snapshot: SnapshotPolicy{Every: 10 * time.Minute, Keep: 3}, Cache: CacheOptions{Machines: 1000}},
	"cost_optimized":   {Strategy: savepoint.Hybrid, Snapshot: SnapshotPolicy{Every: 30 * time.Minute, Keep: 2}, Retention: RetentionPolicy{ArchiveAfter: 12 * time.Hour}},
}

// Preset returns the named set of options.
func Preset(name string) (*Options, error) {
	o, ok := presets[name]
	if !ok {
		return nil, savepoint.Outwardf("unknown preset %q: use one of %q", name, presetNames())
	}
	o.note(nil, "", "preset "+name)
	return &o, nil
}

func presetNames() []string { return slices.Sorted(maps.Keys(presets)) }
