//go:build linux

package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// The guest has this program twice: built with the checkout, and with release 0.6.0, the last one
// that loses moves after a failed write.
const (
	current  = "/bin/disks"
	previous = "/bin/disks-previous"
)

// systemVariable is the environment variable that names the file system of the current scenario.
const systemVariable = "FS"

// unsynced is a file system that ignores syncs. It is the control for the power cuts.
const unsynced = "unsynced"

// A system has the commands that create a file system on a device, and mount it on /mnt.
type system struct{ format, mount string }

const (
	formatExt4   = "/usr/sbin/mkfs.ext4 -qF -N 8192 -E nodiscard,assume_storage_prezeroed=1"
	mountOverlay = "mkdir -p /under/l /under/u /under/w && mount -t overlay none /mnt -o lowerdir=/under/l,upperdir=/under/u,workdir=/under/w"
)

var systems = map[string]system{
	"ext4":    {formatExt4, "mount -t ext4 -o errors=remount-ro /dev/nbd0 /mnt"},
	"xfs":     {"mkfs.xfs -qfK", "mount -t xfs /dev/nbd0 /mnt"},
	"btrfs":   {"mkfs.btrfs -qfK", "mount -t btrfs /dev/nbd0 /mnt"},
	"overlay": {formatExt4, "mount -t ext4 /dev/nbd0 /under && " + mountOverlay},
	unsynced:  {formatExt4, "mount -t ext4 -o commit=1 /dev/nbd0 /under && rm -rf /under/w && " + mountOverlay + ",volatile"},
}

func systemName() string { return os.Getenv(systemVariable) }

var blankImages = map[string]image{}

// formatted returns a new image of the current file system, with the empty directory /mnt/d. On
// btrfs that is a subvolume. It may use d to create the image.
func formatted(d *disk) image {
	name := systemName()
	if blankImages[name] == nil {
		blankImages[name] = image{}
		d.insert(blankImages[name])
		must(sh(systems[name].format + " /dev/nbd0"))
		mount()
		must(sh("btrfs subvolume create /mnt/d || mkdir /mnt/d"))
		unmount()
	}
	return maps.Clone(blankImages[name])
}

func mount() { must(sh(systems[systemName()].mount)) }

func unmount() { must(sh("umount /clone; umount /mnt; umount /under; ! grep nbd /proc/mounts")) }

// remount empties the page cache, so that only what is on the disk remains.
func remount() {
	unmount()
	mount()
}

func sh(command string) error {
	if out, err := exec.Command("/bin/sh", "-c", command).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, bytes.TrimSpace(out))
	}
	return nil
}

// child returns a command that runs a role or a scenario. It ends with its parent.
func child(program, role string) *exec.Cmd {
	c := exec.Command(program, role)
	c.Stdout = os.Stderr
	c.Stderr = os.Stderr
	c.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	return c
}

// die ends this process as kill -9 does.
func die() {
	must(unix.Kill(os.Getpid(), unix.SIGKILL))
	select {}
}

// runUntilKilled runs a role that ends by calling die.
func runUntilKilled(program, role string) {
	c := child(program, role)
	err := c.Run()
	expect(c.ProcessState != nil && !c.ProcessState.Exited(), "%s ended before it was killed: %v", role, err)
}
