//go:build linux

package main

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint"
)

const fillerPath = "/mnt/filler"

// takeAllSpace fills the disk with another file. Some space becomes free only after a sync.
func takeAllSpace() {
	f := get(os.OpenFile(fillerPath, os.O_CREATE|os.O_WRONLY, 0o600))
	defer f.Close()
	for range 3 {
		for size := int64(64 << 20); size >= block; {
			if unix.Fallocate(int(f.Fd()), 0, get(f.Stat()).Size(), size) != nil {
				size /= 4
			}
		}
		unix.Sync()
	}
}

func freeSpace() {
	must(os.Remove(fillerPath))
	unix.Sync()
	time.Sleep(40 * time.Second) // xfs and btrfs free blocks in the background.
}

// fillDisk checks that a full disk rejects moves but not deletes, also after a restart, and that
// moves resume without one. prepare may create the database.
func fillDisk(prepare func()) {
	prepare()
	s := start()
	must(s.move("deleted", 8000))
	must(s.move("purged-first", 8000))
	must(s.move("purged-last", 8000))
	takeAllSpace()
	err := s.play(20_000, 4000)
	expect(errors.Is(err, savepoint.ErrDiskFull), "on a full disk, a move returns %v", err)
	must(s.has(readLedger()))
	must(s.purge("purged-first"))
	must(s.Close())

	takeAllSpace()
	s = start()
	enter("PURGE", "deleted")
	get(s.games.Delete(ctx, "deleted"))
	must(s.purge("purged-last"))
	expect(!s.wantsRestart(), "writing has stopped: %v", s.Stats().Stopped)
	freeSpace()
	must(s.play(100, 4000))
	must(s.Close())
	must(allOnDisk())
}

// startOnFullDisk starts a server after a crash, on a full disk where a snapshot or a copy shares
// the file's blocks, so that not even those can be overwritten.
func startOnFullDisk() {
	runUntilKilled(current, "play-and-die")
	if systemName() == "btrfs" {
		must(sh("btrfs subvolume snapshot -r /mnt/d /mnt/snapshot"))
	} else {
		must(sh("/usr/bin/cp --reflink=always " + dbPath + " " + copyPath))
	}
	takeAllSpace()

	s := start()
	must(s.has(readLedger()))
	err := s.move("first", 200)
	expect(errors.Is(err, savepoint.ErrDiskFull), "on a full disk, a move returns %v", err)
	expect(!s.wantsRestart(), "the probe asks for a restart while the disk is full: %v", s.Stats().Stopped)
	freeSpace()
	expect(s.wantsRestart(), "the probe asks for no restart, although moves return %v", s.move("first", 200))
	must(s.Close())

	s = start()
	must(s.play(20, 200))
	must(s.Close())
	must(allOnDisk())
}
