package heads

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
)

// Versions counts the machines of a kind by schema version. The result maps each version to the
// number of machines whose latest write used that version. The caller owns the map.
//
// The parameter latest is the highest version for which deleted machines are counted; it does not
// affect other machines. Pass the application's own schema version, so that deleted machines from a
// newer release do not prevent an older release from registering the kind. Pass engine.All to count
// every machine.
func Versions(ctx context.Context, e engine.Engine, kind uint32, latest uint64) (map[uint64]int64, error) {
	counts, err := e.Counts(ctx)
	if err != nil {
		return nil, err
	}
	out := map[uint64]int64{}
	for i := range counts {
		if counts[i].Kind == kind && (!counts[i].Deleted || counts[i].Schema <= latest) {
			out[counts[i].Schema] += counts[i].Machines
		}
	}
	return out, nil
}
