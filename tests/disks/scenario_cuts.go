//go:build linux

package main

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// cutPower records what the disk receives during a database's life. It then checks the images that
// a power cut could have left, at perPhase points in each phase.
func cutPower(d *disk, perPhase int, rng *rand.Rand) error {
	var err error
	requests := d.record(func() {
		mount()
		runUntilKilled(current, "live")
		err = child(current, "live-again").Run()
	})
	unmount()
	if err != nil {
		return err
	}
	whole := readLedger()
	requests = append(requests, request{ledger: int64(len(whole))})

	// After a power cut, the host has another boot ID.
	must(sh("echo after the power cut >/tmp/boot_id && mount -o bind /tmp/boot_id /proc/sys/kernel/random/boot_id"))
	defer func() { must(sh("umount /proc/sys/kernel/random/boot_id")) }()

	cuts := chooseCuts(requests, whole, perPhase, rng)
	durable := formatted(d)
	flushed := 0 // durable has the requests before this one
	var failures []error
	for i := range requests {
		if cuts[i] {
			sofar := whole[:requests[i].ledger]
			d.insert(afterCut(durable, requests[flushed:i+1], rng))
			must(os.WriteFile(ledgerPath, []byte(sofar), 0o600))
			if err := sh(systems[systemName()].mount + " && " + current + " verify-cut"); err != nil {
				failures = append(failures, fmt.Errorf("request %d, in the phase %s: %.600w", i, sofar.phase(), err))
			}
			unmount()
		}
		if requests[i].isFlush() {
			for ; flushed < i; flushed++ {
				durable.write(&requests[flushed], always)
			}
		}
	}
	note("     %s: %d of %d power cuts lost something", systemName(), len(failures), len(cuts))
	if systemName() != unsynced {
		return errors.Join(failures...)
	}
	if len(failures) == 0 {
		return errors.New("no power cut has lost anything without syncs, so the other cuts prove nothing")
	}
	return nil
}

// chooseCuts returns the indexes of the requests during which the power fails. They are flushes and
// forced writes, spread evenly over each phase.
func chooseCuts(requests []request, whole ledger, perPhase int, rng *rand.Rand) map[int]bool {
	byPhase := map[string][]int{}
	for i, r := range requests {
		if !r.forced && !r.isFlush() {
			continue
		}
		if phase := whole[:r.ledger].phase(); phase != "" {
			byPhase[phase] = append(byPhase[phase], i)
		}
	}
	cuts := map[int]bool{}
	for _, phase := range slices.Sorted(maps.Keys(byPhase)) {
		points := byPhase[phase]
		n := min(len(points), perPhase)
		for k := range n {
			stretch := points[k*len(points)/n : (k+1)*len(points)/n]
			cuts[stretch[rng.IntN(len(stretch))]] = true
		}
	}
	return cuts
}

// afterCut returns what the disk has if the power fails during the last of the requests that are
// in its cache. It keeps none of their blocks, a random half, or some entire requests. Forced
// writes that were answered are always kept.
func afterCut(durable image, cached []request, rng *rand.Rand) image {
	const none, someBlocks, someRequests = 0, 1, 2
	m := maps.Clone(durable)
	mode := rng.IntN(3)
	coin := func() bool { return rng.IntN(2) == 0 }
	for i := range cached {
		r := &cached[i]
		answered := i < len(cached)-1
		switch {
		case r.forced && answered:
			m.write(r, always)
		case mode == none:
		case mode == someBlocks:
			m.write(r, coin)
		case mode == someRequests && coin():
			m.write(r, always)
		}
	}
	return m
}

// live takes a database from its creation to a kill -9.
func live() {
	enter("PHASE", "create")
	s := start()
	must(s.move("first", 200))
	if systemName() == unsynced {
		must(sh("sync")) // The control should lose moves, and not just the file.
	}
	enter("PHASE", "play")
	must(s.play(100, 200))

	enter("PHASE", "grow")
	small := journalPages(s)
	for round := 0; round < 20 && journalPages(s) == small; round++ {
		must(s.play(20, 12_000))
	}

	enter("PHASE", "checkpoint")
	for range 4 {
		must(s.play(8, 200))
		must(s.during(s.checkpoint))
	}

	enter("PHASE", "vacuum")
	must(s.during(func() error {
		_, err := s.Vacuum(ctx)
		return err
	}))
	must(s.play(5, 200))

	enter("PHASE", "copy")
	must(s.during(func() error {
		_, err := s.BackupFile(ctx, copyPath)
		return err
	}))

	enter("PHASE", "kill")
	must(s.play(5, 200))
	must(s.during(func() error {
		time.Sleep(30 * time.Millisecond)
		die()
		return nil
	}))
}

// liveAgain continues after live, and adds a continuous backup.
func liveAgain() {
	s := start()
	must(s.play(12, 200))

	enter("PHASE", "close")
	must(s.Close())
	must(sh("mkdir " + backupDir + " && sync /mnt"))

	enter("PHASE", "backup")
	s = get(open(dbPath, backedUp))
	for range 4 {
		must(s.play(8, 200))
		time.Sleep(400 * time.Millisecond)
	}
	must(s.Close())
	enter("PHASE", "end")
}

func journalPages(s *server) int64 {
	for _, b := range get(s.Buckets(ctx)).Buckets {
		if b.Name == "journal" {
			return b.Pages
		}
	}
	return 0
}

// verifyCut checks the database, its copy and its backup after a power cut.
func verifyCut() {
	l := readLedger()
	restores := func(to string) {
		get(backup.Restore(ctx, backup.Dir(backupDir), to, backup.Moment{}))
		must(holds(to, l, savepoint.Options{}))
	}
	if l.phase() == "end" {
		restores("/mnt/as-cut.db")
	}
	if _, hasBackup := l.before("backup"); hasBackup { // It must continue, and then have every move.
		s := get(open(dbPath, backedUp))
		must(s.has(l))
		time.Sleep(5 * time.Second)
		must(s.Close())
		restores("/mnt/continued.db")
		return
	}
	must(holds(dbPath, l, savepoint.Options{}))

	_, err := os.Stat(copyPath)
	if _, copied := l.before("kill"); copied || err == nil {
		beforeCopy, _ := l.before("copy")
		must(holds(copyPath, beforeCopy, savepoint.Options{MustExist: true}))
	}
}
