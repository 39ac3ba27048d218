//go:build linux

package main

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
)

func withKeyStore() savepoint.Options { return savepoint.Options{KeyStore: keystore.Dir("/tmp/keys")} }

// purgeOnClone purges a game on a clone of a running server's disk, which has another host name and
// another path, but the same key store. The original must keep that game.
func purgeOnClone() {
	must(sh("mkdir /tmp/keys && hostname production"))
	s := get(open(dbPath, withKeyStore()))
	must(s.play(20, 200))
	must(s.Pause(ctx, cloneDisk))
	must(sh("mount -t ext4 /dev/nbd1 /clone"))

	c := child(current, "staging")
	c.SysProcAttr.Cloneflags = unix.CLONE_NEWUTS
	must(c.Run())
	must(s.Close())
	must(holds(dbPath, readLedger(), withKeyStore()))
}

// cloneDisk copies the first disk to the second while its file system is frozen, as LVM does.
func cloneDisk() error {
	if err := sh("/usr/sbin/fsfreeze -f /mnt"); err != nil {
		return err
	}
	faults().clone.Store(true)
	return sh("dd if=/dev/nbd1 of=/dev/null bs=4096 count=1 iflag=direct; /usr/sbin/fsfreeze -u /mnt")
}

func staging() {
	must(unix.Sethostname([]byte("staging")))
	s := get(open("/clone/d/games.db", withKeyStore()))
	err := s.games.Purge(ctx, "g0-0")
	expect(err != nil && strings.Contains(err.Error(), "this database is a copy"), "the purge returns %v", err)
	must(s.Close())
}
