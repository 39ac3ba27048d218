package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

// otherPhases is the key in KindInfo.Phases for the phases that are not counted separately.
const otherPhases = "\x00"

// checkPhase explains why the list is empty if no machine is in the phase of -phase. It fails if the
// kind cannot have that phase.
func (o *lsOptions) checkPhase(ctx context.Context, c *call, d *database, kind string) error {
	if o.Phase == "" {
		return nil
	}
	kinds, err := d.Kinds(ctx)
	if err != nil {
		return err
	}
	counts := map[string]int64{}
	for _, k := range kinds {
		if kind != "" && k.Name != kind {
			continue
		}
		if k.Phases[o.Phase] > 0 || k.Phases[otherPhases] > 0 || (o.Deleted && k.Deleted > 0) {
			return nil
		}
		for phase, n := range k.Phases {
			if phase != "" && n > 0 {
				counts[phase] += n
			}
		}
	}
	for _, k := range c.kinds {
		if !slices.Contains(k.names(), kind) {
			continue
		}
		if phases := k.phases(); phases != nil && !slices.Contains(phases, o.Phase) {
			return usageErrorf("kind %q has no phase %q; its phases are %s", kind, o.Phase, term.Quoted(phases))
		}
	}
	text := "no machine"
	if kind != "" {
		text += fmt.Sprintf(" of kind %q", kind)
	}
	text += fmt.Sprintf(" is in phase %q", o.Phase)
	var used []string
	for _, phase := range slices.Sorted(maps.Keys(counts)) {
		used = append(used, fmt.Sprintf("%q (%s)", phase, term.Thousands(counts[phase])))
	}
	if len(used) > 0 {
		text += "; the machines are in " + strings.Join(used, ", ")
	}
	c.note("%s", text)
	return nil
}

func (k typedKind[S]) phases() []string {
	if k.Legal == nil || k.Phase == nil {
		return nil
	}
	var initial S
	if k.New != nil {
		initial = k.New()
	}
	phases := append([]string{k.Phase(&initial)}, k.Final...)
	for from, next := range k.Legal {
		phases = append(append(phases, from), next...)
	}
	slices.Sort(phases)
	return slices.Compact(phases)
}
