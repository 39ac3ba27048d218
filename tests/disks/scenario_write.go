//go:build linux

package main

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint"
)

// In these scenarios one write fails, and the disk then works again. The host is not restarted, so
// the next server finds the page cache as the failure has left it.

// failCheckpoint makes one write of a checkpoint fail. It goes to space that the file has not used.
func failCheckpoint(s *server) {
	for range 2 {
		must(s.play(40, 1000))
		must(s.checkpoint())
	}
	must(s.play(120, 1000))
	faults().pages.Store(16)
	expectDiskError(s.checkpoint())
	expect(faults().pages.Load() == 0, "no write has failed")
}

// expectDiskError checks that err names the disk's error.
func expectDiskError(err error) {
	expect(err != nil && strings.Contains(err.Error(), unix.EIO.Error()), "want an I/O error, got %v", err)
}

func failCheckpointAndDie() {
	failCheckpoint(start())
	die()
}

// playOverJournal plays until the journal no longer has the moves of the failed checkpoint.
func playOverJournal(s *server) {
	must(s.has(readLedger()))
	for range 300 {
		must(s.move("later", 1000))
	}
}

func keepPlaying() {
	s := get(open(dbPath, savepoint.Options{Journal: 1 << 20}))
	playOverJournal(s)
	must(s.Close())
}

// previousReleaseLoses is the control: it shows that the other scenarios meet the kernel's fault.
func previousReleaseLoses() {
	runUntilKilled(previous, "fail-checkpoint")
	must(child(previous, "keep-playing").Run())
	err := allOnDisk()
	expect(errors.Is(err, savepoint.ErrCorrupt), "this kernel lacks the fault, so the other scenarios prove little; choose one with DISKS_KERNEL: want a corrupt file, got %v", err)
}

func restartAfterFailedWrite(prepare func()) {
	prepare()
	runUntilKilled(current, "fail-checkpoint")
	keepPlaying()
	must(allOnDisk())
}

// reopenWhileMapped restarts the server while another process has the whole file mapped.
func reopenWhileMapped() {
	runUntilKilled(current, "fail-checkpoint")
	f := get(os.Open(dbPath))
	mapped := get(unix.Mmap(int(f.Fd()), 0, int(get(f.Stat()).Size()), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE))
	must(child(current, "keep-playing").Run())
	must(errors.Join(unix.Munmap(mapped), f.Close()))
	must(allOnDisk())
}

// failWriteOfOpen fails each write of Open in turn, on a copied file. The first of them leave it
// marked as closed. Their pages may be free in the end, so the file is compared byte for byte too.
func failWriteOfOpen() {
	copyWithBackupFile()
	o := savepoint.Options{Journal: 6 << 20} // It needs more than the free pages, so Open extends the file.
	for spared := int64(0); ; spared++ {
		faults().spared.Store(spared)
		faults().pages.Store(1)
		s, err := open(dbPath, o)
		if faults().pages.Swap(0) > 0 { // Open has made fewer writes than were spared.
			must(err)
			must(s.Close())
			break
		}
		if err == nil { // It can do without some of its writes.
			_ = s.Close()
		}
	}
	s := get(open(dbPath, o))
	playOverJournal(s)
	must(s.Close())
	cached := get(os.ReadFile(dbPath))
	remount()
	expect(bytes.Equal(cached, get(os.ReadFile(dbPath))), "some synced writes have not reached the disk")
	must(allOnDisk())
}

// failWriteOfJournal lets a move fail in a journal that has never been written.
func failWriteOfJournal() {
	copyWithBackupFile()
	s := get(open(dbPath, savepoint.Options{Journal: 1 << 20}))
	must(s.move("first", 200))
	unix.Sync()
	faults().writes.Store(1)
	expectDiskError(s.move("first", 200))
	expect(s.wantsRestart(), "the liveness probe passes")
	_ = s.Close() // It may report the same error.
	runUntilKilled(current, "play-and-die")
	must(allOnDisk())
}

func playAndDie() {
	s := get(open(dbPath, savepoint.Options{Journal: 1 << 20}))
	for range 8 {
		must(s.move("first", 200))
	}
	die()
}

// upgradeAfterFailedWrite opens a file on which the previous release has kept playing, so that
// pages in use exist only in the page cache. Each write that saves them fails once too.
func upgradeAfterFailedWrite() {
	runUntilKilled(previous, "fail-checkpoint")
	must(child(previous, "keep-playing").Run())
	for spared := int64(0); ; spared++ {
		faults().spared.Store(spared)
		faults().pages.Store(1)
		_, err := open(dbPath, savepoint.Options{})
		expectDiskError(err)
		if !strings.Contains(err.Error(), "cached pages") {
			expect(spared >= 2, "only %d attempts to save the pages have failed", spared)
			break
		}
	}
	expect(logged("only in the page cache"), "the log does not mention the pages")
	must(start().Close())
	must(allOnDisk())
}
