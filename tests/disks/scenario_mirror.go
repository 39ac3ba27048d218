//go:build linux

package main

import (
	"math"

	"github.com/liap-tui/savepoint"
)

// missWritesOnOneMirror lets one device of a btrfs mirror miss some writes, and then checks that
// every move can be read from either device alone. The file is from the previous release, and has
// been vacuumed as the log advises.
func missWritesOnOneMirror() {
	const mountBoth = "mount -t btrfs -o device=/dev/nbd1 /dev/nbd0 /mnt"
	const advice = "btrfs with several devices"
	unmount()
	must(sh("mkfs.btrfs -qfK -d raid1 -m raid1 /dev/nbd0 /dev/nbd1 && " + mountBoth + " && mkdir /mnt/d"))
	must(child(previous, "keep-playing").Run())
	s := start()
	get(s.Vacuum(ctx))
	must(s.Close())
	expect(logged(advice), "the log does not warn of a file without checksums")

	s = start()
	must(s.play(100, 200))
	must(s.checkpoint())
	faults().writes.Store(math.MaxInt64)
	must(s.play(200, 4000))
	must(s.checkpoint())
	faults().writes.Store(0)
	must(s.play(20, 200))
	must(s.Close())
	expect(!logged(advice), "the log still warns after a vacuum")
	must(sh("sync && btrfs scrub start -B /mnt")) // A scrub sees only what btrfs has committed.

	for _, device := range []string{"/dev/nbd0", "/dev/nbd1"} {
		unmount()
		must(sh("btrfs device scan --forget && mount -t btrfs -o ro,degraded " + device + " /mnt"))
		s = get(open(dbPath, savepoint.Options{ReadOnly: true}))
		must(s.has(readLedger()))
		must(s.Close())
	}
}
