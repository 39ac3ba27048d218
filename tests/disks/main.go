//go:build linux

// Disks tests savepoint on real file systems whose disks fail, fill up and lose power. It formats
// devices, so it runs only in the virtual machine that tools/disks.sh boots.
//
// The first process serves two block devices from memory. For each scenario, it formats them and
// starts a child process, which may start servers of its own. Every process appends its acknowledged
// moves to a ledger, which the database is compared with in the end.
//
// Usage:
//
//	disks SEED CUTS PATTERN
//
// PATTERN is a regular expression that selects scenarios by name. CUTS is the number of power cuts
// in each phase of the workload, and SEED determines where they fall.
package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"time"
)

// A scenario is a test on one file system. It runs in a child process, and panics if it fails.
type scenario struct {
	fs   string
	name string
	run  func() // nil for power cuts, which the first process runs itself
}

func (s scenario) String() string { return s.fs + "/" + s.name }

func scenarios() []scenario {
	var all []scenario
	add := func(name string, run func(), systems ...string) {
		for _, fs := range systems {
			all = append(all, scenario{fs, name, run})
		}
	}
	add("write/control", previousReleaseLoses, "ext4")
	add("write/restart", func() { restartAfterFailedWrite(nothing) }, "ext4", "xfs", "btrfs", "overlay")
	add("write/restored", func() { restartAfterFailedWrite(restore) }, "ext4", "xfs", "btrfs")
	add("write/copied", func() { restartAfterFailedWrite(copyWithBackupFile) }, "ext4")
	add("write/mapped", reopenWhileMapped, "ext4", "overlay")
	add("write/open", failWriteOfOpen, "ext4")
	add("write/journal", failWriteOfJournal, "ext4", "overlay")
	add("write/upgrade", upgradeAfterFailedWrite, "ext4", "overlay")
	add("write/handover", handOverAfterFailedWrite, "ext4")
	add("read", failRead, "ext4", "xfs", "btrfs")
	add("full/original", func() { fillDisk(nothing) }, "ext4", "xfs", "btrfs")
	add("full/restored", func() { fillDisk(restore) }, "ext4", "xfs", "btrfs")
	add("full/copied", func() { fillDisk(copyWithBackupFile) }, "btrfs")
	add("full/sparse", func() { fillDisk(copySparsely) }, "ext4", "xfs")
	add("full/shared", startOnFullDisk, "xfs", "btrfs")
	add("mirror", missWritesOnOneMirror, "btrfs")
	add("clone", purgeOnClone, "ext4")
	add("cuts", nil, "ext4", "xfs", "btrfs", unsynced)
	return all
}

// roles are the processes that scenarios start, by the name that is their first argument.
var roles = map[string]func(){
	"fail-checkpoint": failCheckpointAndDie,
	"keep-playing":    keepPlaying,
	"play-and-die":    playAndDie,
	"serve":           serve,
	"staging":         staging,
	"live":            live,
	"live-again":      liveAgain,
	"verify-cut":      verifyCut,
}

func main() {
	if line, _ := os.ReadFile("/proc/cmdline"); !bytes.Contains(line, []byte("savepoint.guest")) {
		note("this program formats disks, so it runs only in a virtual machine: use make disks")
		os.Exit(2)
	}
	runtime.GOMAXPROCS(4) // The disks must be served while other goroutines are in system calls.
	if role := roles[os.Args[1]]; role != nil {
		role()
		return
	}
	for _, s := range scenarios() {
		if s.String() == os.Args[1] {
			s.run()
			return
		}
	}
	seed := get(strconv.ParseUint(os.Args[1], 10, 64))
	runAll(seed, get(strconv.Atoi(os.Args[2])), regexp.MustCompile(os.Args[3]))
}

// runAll runs the selected scenarios. Its last line begins with PASS only if all have passed.
func runAll(seed uint64, cuts int, selected *regexp.Regexp) {
	first := newDisk("/dev/nbd0", nil)
	second := newDisk("/dev/nbd1", first)
	ran, failed := 0, 0
	for _, s := range scenarios() {
		if !selected.MatchString(s.String()) {
			continue
		}
		began := time.Now()
		must(os.Setenv(systemVariable, s.fs))
		must(os.WriteFile(ledgerPath, nil, 0o600))
		first.insert(formatted(first))
		second.insert(image{})
		var err error
		if s.run == nil {
			err = cutPower(first, cuts, rand.New(rand.NewPCG(seed, 0)))
		} else {
			mount()
			err = child(current, s.String()).Run()
			*faults() = switches{}
			unmount()
		}
		ran++
		if err != nil {
			failed++
			note("FAIL %s: %v", s, err)
		} else {
			note("ok   %s (%.0f s in the guest)", s, time.Since(began).Seconds())
		}
	}
	switch {
	case ran == 0:
		note("FAIL: no scenario matches %q", selected)
	case failed > 0:
		note("FAIL %d of %d scenarios, with the seed %d", failed, ran, seed)
	default:
		note("PASS %d scenarios", ran)
	}
}

func note(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func get[T any](v T, err error) T {
	must(err)
	return v
}

func expect(ok bool, format string, args ...any) {
	if !ok {
		panic(fmt.Sprintf(format, args...))
	}
}

func nothing() {}
