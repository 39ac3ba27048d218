package swarm

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
)

// A feature is something that a run can switch on: an option, or a group of operations.
type feature struct {
	name    string
	percent int      // how many of the seeds switch it on, provided that they have what it needs
	needs   []string // features without which it is off; they come earlier in the table
	scope   scope
}

// A scope says on which storage a feature can run.
type scope int

const (
	anywhere   scope = iota
	fileOnly         // the library supports it only for a database in a file
	replacing        // like fileOnly, but not on Windows, which cannot replace an open file
	served           // it needs an admin socket, which Windows, the memory engine and "shared" lack
	durable          // the storage must outlive the process
	builtIn          // not with Config.Engine
	engineOnly       // only with Config.Engine
)

var features = []feature{
	// Storage.
	{"memory", 8, nil, builtIn},
	{"shared", 40, nil, engineOnly},
	{"nojournal", 25, nil, fileOnly},
	{"uncompressed", 20, nil, fileOnly},
	{"smallcache", 45, nil, anywhere},
	{"smallqueue", 15, nil, anywhere},
	{"smallqueuebytes", 15, nil, anywhere},
	{"encryption", 35, nil, fileOnly},
	{"hideids", 35, []string{"encryption"}, fileOnly},
	{"erasable", 30, nil, anywhere},
	{"mirrors", 30, nil, anywhere},
	{"manygames", 50, nil, anywhere},
	{"largefile", 40, nil, fileOnly},
	{"link", 25, nil, replacing}, // Windows needs a privilege for symbolic links.
	{"overbudget", 50, nil, anywhere},
	{"thresholds", 60, nil, anywhere},

	// Strategies. A run has one kind for each that is on.
	{"hybrid", 50, nil, anywhere},
	{"event_sourced", 35, nil, anywhere},
	{"snapshot_only", 30, nil, anywhere},
	{"versioned", 35, nil, anywhere},

	// One of the kinds belongs to package keep.
	{"keep", 45, nil, anywhere},
	{"send", 60, []string{"keep"}, anywhere},
	{"owners", 60, []string{"keep"}, anywhere},
	{"copies", 70, []string{"keep"}, anywhere},
	{"repaired", 50, []string{"keep"}, anywhere},

	// Writes.
	{"go", 50, nil, anywhere},
	{"within", 70, []string{"go"}, anywhere},
	{"keys", 50, nil, anywhere},
	{"ifseq", 40, nil, anywhere},
	{"across", 40, nil, anywhere},
	{"reruns", 15, nil, anywhere},
	{"manytrades", 6, nil, anywhere},
	{"rand", 50, nil, anywhere},
	{"fixedseed", 30, []string{"rand"}, anywhere},
	{"big", 15, nil, anywhere},
	{"streak", 25, nil, anywhere},
	{"normalized", 70, []string{"streak"}, anywhere},
	{"misdeclared", 50, []string{"normalized"}, anywhere},
	{"undecodable", 30, nil, anywhere},
	{"save", 50, nil, anywhere},
	{"undo", 50, nil, anywhere},
	{"fork", 50, nil, anywhere},
	{"delete", 50, nil, anywhere},
	{"timers", 45, nil, anywhere},
	{"idletimer", 60, []string{"timers"}, anywhere},
	{"resume", 45, []string{"timers"}, anywhere},
	{"clockback", 30, nil, anywhere},
	{"concurrent", 40, nil, anywhere},
	{"rooms", 40, nil, anywhere},

	// Reads.
	{"labels", 50, nil, anywhere},
	{"feed", 50, nil, anywhere},
	{"watch", 25, nil, anywhere},
	{"incremental", 60, []string{"watch"}, anywhere},
	{"serve", 25, nil, anywhere},
	{"preview", 45, nil, anywhere},
	{"project", 40, nil, anywhere},
	{"ledger", 60, []string{"project"}, anywhere},
	{"tally", 50, []string{"project"}, anywhere},
	{"lag", 60, []string{"project"}, anywhere},
	{"outage", 30, []string{"project"}, anywhere},
	{"leaderboard", 40, nil, anywhere},
	{"reimport", 30, []string{"leaderboard"}, fileOnly},
	{"days", 40, nil, anywhere},
	{"survey", 50, nil, anywhere},
	{"readers", 20, nil, anywhere},
	{"careless", 50, nil, anywhere},
	{"meddle", 40, []string{"careless"}, anywhere},

	// Maintenance.
	{"snapshots", 45, nil, anywhere},
	{"recover", 50, nil, anywhere},
	{"rebuild", 35, nil, anywhere},
	{"purge", 40, nil, anywhere},
	{"redact", 45, nil, anywhere},
	{"deal", 50, []string{"redact"}, anywhere},
	{"everywhere", 60, []string{"redact"}, anywhere},
	{"live", 40, nil, served},
	{"offline", 30, nil, durable},
	{"compact", 50, nil, anywhere},
	{"overtake", 70, []string{"compact"}, anywhere},
	{"archive", 50, nil, anywhere},
	{"retention", 35, nil, anywhere},
	{"background", 45, []string{"retention"}, anywhere},
	{"expiry", 30, nil, anywhere},
	{"vacuum", 30, nil, replacing},
	{"cleanup", 20, []string{"purge"}, replacing},

	// Restarts and deployments.
	{"reopen", 70, nil, anywhere},
	{"processor", 30, []string{"reopen"}, anywhere},
	{"sparse", 30, []string{"reopen"}, fileOnly},
	{"rename", 30, []string{"reopen"}, anywhere},
	{"restrategy", 35, []string{"reopen"}, anywhere},
	{"contradicted", 20, nil, builtIn},
	{"stricter", 30, nil, anywhere},
	{"migrate", 50, nil, anywhere},
	{"version3", 50, []string{"migrate"}, anywhere},
	{"newphases", 40, []string{"migrate"}, anywhere},
	{"retiredfield", 80, []string{"migrate"}, anywhere},
	{"rollback", 60, []string{"migrate"}, anywhere},
	{"playon", 70, []string{"rollback"}, anywhere},
	{"takeback", 50, []string{"rollback"}, anywhere},
	{"abandon", 70, []string{"rollback"}, anywhere},
	{"lossy", 60, []string{"migrate"}, anywhere},
	{"asstored", 60, nil, anywhere},
	{"handover", 45, nil, fileOnly},
	{"rehearse", 45, nil, anywhere},
	{"downtime", 60, []string{"timers"}, anywhere},

	// The command rollback, and the changes that it takes back; see release.
	{"command", 40, nil, served},
	{"newrule", 60, []string{"command"}, replacing},
	{"laxrule", 30, []string{"command"}, replacing},
	{"newfield", 40, []string{"command"}, replacing},
	{"newmove", 40, []string{"command"}, served},
	{"newphase", 30, []string{"command"}, replacing},
	{"newfinal", 30, []string{"command"}, replacing},
	{"newkind", 30, []string{"command"}, replacing},
	{"minor", 55, []string{"command"}, served},
	{"major", 70, []string{"command", "migrate"}, replacing},
	{"closed", 50, []string{"command"}, replacing},
	{"withdraw", 60, []string{"command"}, replacing},

	// Failures and recovery.
	{"kill", 35, nil, durable},
	{"interrupted", 100, []string{"kill", "command"}, replacing}, // in the middle of the command
	{"takeover", 100, []string{"kill", "command"}, replacing},    // by the previous release, after a kill
	{"corrupt", 60, []string{"mirrors"}, fileOnly},
	{"noticed", 25, nil, replacing},
	{"continuous", 25, nil, fileOnly},
	{"recopy", 50, []string{"continuous"}, fileOnly},
	{"backupshare", 40, []string{"continuous", "thresholds"}, fileOnly},
	{"url", 60, []string{"continuous"}, fileOnly},
	{"losedisk", 80, []string{"url"}, fileOnly},
	{"unreachable", 30, []string{"url"}, fileOnly},
	{"rival", 50, []string{"url"}, fileOnly},
	{"backupfile", 30, nil, fileOnly},
	{"pause", 15, nil, fileOnly},
	{"scrub", 30, nil, fileOnly},
	{"restore", 60, nil, fileOnly},
	{"export", 35, nil, fileOnly},
	{"stock", 60, []string{"keep"}, fileOnly},
	{"salvage", 25, nil, fileOnly},

	// Kind.Recorded.
	{"recorded", 45, nil, anywhere},
	{"switched", 60, []string{"recorded"}, anywhere},
	{"stray", 50, []string{"recorded"}, anywhere},
	{"hotfix", 100, []string{"recorded", "kill", "command"}, replacing}, // the update starts after a kill
	{"corrected", 100, []string{"recorded", "newrule"}, replacing},
}

// findFeature returns the feature with a name.
func findFeature(name string) (feature, error) {
	i := slices.IndexFunc(features, func(f feature) bool { return f.name == name })
	if i < 0 {
		return feature{}, fmt.Errorf("unknown feature %q", name)
	}
	return features[i], nil
}

// mustFeature is like findFeature, for names in the code of this package.
func mustFeature(name string) feature {
	f, err := findFeature(name)
	if err != nil {
		panic(err)
	}
	return f
}

// runsOn reports whether the feature is available with an external engine, with the memory engine,
// or, if both are false, with a file.
func (f feature) runsOn(external, memory bool) bool {
	switch f.scope {
	case fileOnly:
		return !external && !memory
	case replacing:
		return !external && !memory && runtime.GOOS != "windows"
	case served:
		return !memory && runtime.GOOS != "windows"
	case durable:
		return !memory
	case builtIn:
		return !external
	case engineOnly:
		return external
	}
	return true
}

// A featureSet holds the names of features.
type featureSet map[string]bool

// drawFeatures returns the features of a seed. Each has a random source of its own, so that a new
// entry in the table does not change which of the others a seed has.
func drawFeatures(seed uint64, external bool, with, without []string) featureSet {
	on := featureSet{}
	for _, f := range features {
		if sourceFor(seed, f.name).IntN(100) < f.percent {
			on[f.name] = true
		}
	}
	for _, name := range with {
		on.require(name)
	}
	for _, name := range without {
		delete(on, name)
	}
	for _, f := range features {
		if !f.runsOn(external, on["memory"]) || (f.scope == served && on["shared"]) {
			delete(on, f.name)
		}
	}
	on.prune()
	return on
}

// require switches on a feature and everything that it needs.
func (s featureSet) require(name string) {
	f := mustFeature(name)
	s[name] = true
	if !f.runsOn(false, true) {
		delete(s, "memory")
	}
	if f.scope == served {
		delete(s, "shared")
	}
	for _, need := range f.needs {
		s.require(need)
	}
}

// prune switches off the features that lack one that they need.
func (s featureSet) prune() {
	for _, f := range features {
		if slices.ContainsFunc(f.needs, func(need string) bool { return !s[need] }) {
			delete(s, f.name)
		}
	}
}

func (s featureSet) sorted() []string { return slices.Sorted(maps.Keys(s)) }
