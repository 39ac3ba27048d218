package swarm

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/report"
)

// A setup describes the application that opens the database next. Operations change it between a
// Close and the following Open.
type setup struct {
	release

	Seed       uint64
	On         featureSet
	Dir        string        // holds the file and everything that belongs to it
	Disk       int           // counts the disks that were lost
	Location   Location      // used with an external engine
	Strategies []sp.Strategy // one for each kind
	KeepKind   int           // the kind that belongs to package keep, with the feature "keep"
	Snapshots  sp.SnapshotPolicy
	Cache      sp.CacheOptions
	Keys       int // the number of encryption keys; 0 means no encryption
	Erasable   bool
	Normalized bool
	Recorded   bool
	AsStored   bool // Kind.FinalAsStored
	Naming     naming
	Rejected   int64 // the core.Trail that Validate rejects, or 0; see opStricter
}

// A naming is a stage in the renaming of the kinds.
type naming int

const (
	firstName    naming = iota
	bothNames           // the second name, with the first one in Kind.FormerNames
	secondName          // the second name alone
	importedName        // the second name, in a database that never had the first one
)

var strategies = [...]sp.Strategy{sp.Hybrid, sp.EventSourced, sp.SnapshotOnly, sp.Versioned}

const maxKinds = len(strategies)

var snapshotPolicies = []sp.SnapshotPolicy{
	{},
	{Events: 4, Keep: 2},
	{Events: 1, Keep: 1},
	{Events: 7, OnClose: sp.Off},
	{OnPhase: sp.On, OnError: sp.On, OnClose: sp.Off, Keep: 3},
	{Every: 2 * time.Millisecond, MaxAge: 4 * time.Millisecond},
}

var smallCaches = []sp.CacheOptions{
	{Off: true}, {Machines: 1}, {Machines: 2}, {Bytes: 8 << 10}, {Bytes: 1}, {TTL: time.Millisecond},
}

func newSetup(seed uint64, on featureSet, dir string) setup {
	rng := rand.New(rand.NewPCG(seed, 3))
	s := setup{Seed: seed, On: on, Dir: dir, release: release{Version: 1}, Snapshots: pick(rng, snapshotPolicies)}
	for _, strategy := range strategies {
		if s.on(strategy.String()) {
			s.Strategies = append(s.Strategies, strategy)
		}
	}
	if s.Strategies == nil {
		s.Strategies = []sp.Strategy{sp.Hybrid}
	}
	if cache := pick(rng, smallCaches); s.on("smallcache") {
		s.Cache = cache
	}
	// Some runs start without encryption or erasable kinds, and switch them on later.
	if fromStart := rng.IntN(4) > 0; s.on("encryption") && (fromStart || s.on("hideids")) {
		s.Keys = 1
	}
	s.Erasable = rng.IntN(4) > 0 && s.on("erasable")
	s.KeepKind = rng.IntN(len(s.Strategies))
	s.Normalized = s.on("normalized")
	s.AsStored = s.on("asstored")
	s.Recorded = s.on("recorded") && (rng.IntN(3) > 0 || !s.on("switched"))
	return s
}

// on reports whether a feature is switched on.
func (s *setup) on(feature string) bool { return s.On[mustFeature(feature).name] }

func (s *setup) file(name string) string  { return filepath.Join(s.Dir, name) }
func (s *setup) snapshotOnly(n name) bool { return s.Strategies[n.Kind] == sp.SnapshotOnly }

// path returns the path of the database.
func (s *setup) path() string {
	name := "games.db"
	if s.on("largefile") {
		name = largeFile
	}
	return filepath.Join(s.Dir, fmt.Sprint("disk", s.Disk), name)
}

// archives reports whether the records that a compaction removes go to an archive.
func (s *setup) archives() bool { return s.on("archive") || s.on("url") }

// retentionPolicy returns Kind.Retention for kind number k.
func (s *setup) retentionPolicy(k int) (p sp.RetentionPolicy) {
	if s.on("retention") && s.Strategies[k] != sp.SnapshotOnly {
		p = sp.RetentionPolicy{MaxRecords: retainRecords, Batch: retainBatch}
		if s.on("archive") {
			p.ArchiveAfter = time.Nanosecond
		}
	}
	return p
}

// kindNames returns Kind.Name and Kind.FormerNames for kind number k.
func (s *setup) kindNames(k int) (current string, former []string) {
	first, second := fmt.Sprint("kind", k), fmt.Sprint("renamed", k)
	switch s.Naming {
	case firstName:
		return first, nil
	case bothNames:
		return second, []string{"never used", first}
	}
	return second, nil
}

func (s *setup) kindName(k int) string {
	current, _ := s.kindNames(k)
	return current
}

// nameOf returns the name of the game that a record belongs to.
func (s *setup) nameOf(m *sp.Meta) name {
	for k := range s.Strategies {
		if s.kindName(k) == m.Kind {
			return name{k, m.ID}
		}
	}
	return name{-1, m.Kind + " " + m.ID}
}

func (s *setup) keys() encryption.Keys {
	if s.Keys == 0 {
		return nil
	}
	return encryption.File(s.file("keys"))
}

func (s *setup) keyStore() keystore.Store {
	if !s.on("erasable") {
		return nil
	}
	return keystore.Dir(s.file("keystore"))
}

// options returns the options that follow from the setup.
func (s *setup) options() *sp.Options {
	o := &sp.Options{
		Admin:         s.on("live") || s.on("command"),
		Cache:         s.Cache,
		Encryption:    s.keys(),
		HideIDs:       s.on("hideids"),
		KeyStore:      s.keyStore(),
		NoCompression: s.on("uncompressed"),
		Shared:        s.on("shared"),
		RetainEvery:   -1,
		NoVerify:      s.on("recorded"), // See checkVerification.
		// These limits judge the host and the workload, not the database.
		Health: report.HealthLimits{WriteLatency: -1, HitRate: -1, DiskFree: -1, Queue: -1},
	}
	if s.on("keep") {
		o.Strategy = s.Strategies[s.KeepKind]
	}
	if s.on("nojournal") {
		o.Journal = -1
	}
	if s.on("smallqueue") {
		o.Queue = 1
	}
	if s.on("smallqueuebytes") {
		o.QueueBytes = 1
	}
	if s.on("background") {
		o.RetainEvery = time.Millisecond
	}
	if s.on("archive") {
		o.Archive = archive.Dir(s.file("archive"))
	}
	if s.on("mirrors") {
		o.Mirrors = []mirror.Mirror{mirror.Dir(s.file("mirror"))}
	}
	if s.on("continuous") {
		o.Backup = backup.Options{Target: backup.Dir(filepath.Join(s.file("backup"), filepath.Base(s.path())))}
	}
	if s.on("url") {
		o.Backup = backup.Options{URL: s.url("backup")}
		o.Archive = nil // The backup provides one.
		if s.on("erasable") {
			o.KeyStore, o.KeyStoreURL = nil, s.url("keystore")
		}
	}
	if isLowered("budget.largestShare") && s.on("continuous") && !s.on("backupshare") {
		o.Backup.Memory = 64 << 20 // With so small a share, a slow target would leave gaps.
	}
	if s.on("recopy") {
		o.Backup.Every = 30 * time.Millisecond
	}
	return o
}
