package tails

import "cmp"

// maxNamed is how many machines a line of the log names.
const maxNamed = 10

// A tally counts the verdicts of one pass.
type tally struct {
	total       int
	machines    [Confirmed + 1]int // by verdict
	failed      error              // the first error
	unconfirmed []string           // the first few
}

func (t *tally) add(ids []string, verdicts []Verdict, err error) {
	t.total, t.failed = t.total+len(ids), cmp.Or(t.failed, err)
	for i, v := range verdicts {
		t.machines[v]++
		if v == Unconfirmed && len(t.unconfirmed) < maxNamed {
			t.unconfirmed = append(t.unconfirmed, ids[i])
		}
	}
}

// logUnconfirmed reports the snapshots that have made an unconfirmed replay permanent.
func (t *tally) logUnconfirmed(k *Keeper) {
	if n := t.machines[Unconfirmed]; n > 0 {
		k.env.Catalog.Log.Warn("stored snapshots of replays that no digest confirms, as after a crash: the states are right unless Apply has changed without a new minor version",
			"kind", k.env.Kind.Name, "machines", n, "first", t.unconfirmed)
	}
}
