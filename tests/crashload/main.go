// Crashload is a workload and a verifier for crash tests. docs/internals/TESTING.md describes how to run
// them.
//
// Mode "run" writes to game.db in the current directory. It prints BEGIN <machine> <lo> <hi> before
// each write and ACK <machine> <hi> once the write is acknowledged, each line in a single system
// call. Any error ends the process with a non-zero status. There are four kinds of machines, one
// for each strategy. The workload includes single appends, Updates of several records, bursts of Go
// and GoUpdate with and without Within, Saves, and DB.Updates across several machines. It also
// includes large events, writes with an idempotency key that are sent twice, and writes that must be
// rejected. Snapshots are taken, pruned and deleted; a tagged snapshot is acknowledged like a
// record, as <machine>#tags. The cache is too small to hold all the machines. No machine is deleted,
// because the output cannot express that.
//
// Mode "verify" reads paths from stdin. For each path it prints HAVE <machine> <seq> lines,
// followed by OK, or by BAD and a reason. A machine's contents are a function of its name and a
// seq, except for which records were written together, so every record and state contains a
// description of its entire step. The file is opened read-only, then for writing, and then once
// more. Each time, everything is checked: machines, records, snapshots, states at several points,
// the atomicity of steps, positions, and the result of Verify. Before the third open, writes with a
// key are repeated, which must append nothing, and new writes are added.
//
// With -large, in either mode, Open treats the file as a large one whose process was killed, and so
// defers its checks.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

// dbName is the name of the file in the current directory.
const dbName = "game.db"

// journal is Options.Journal for all processes of the workload, and for the verifier when it
// writes.
var journal int64

// vacuums is the number of writes between two vacuums, or 0 for no vacuums.
var vacuums int64

func main() {
	var (
		mode     = flag.String("mode", "run", "run | verify")
		appends  = flag.Int64("appends", 400, "run: number of writes, 0 = until killed")
		machines = flag.Int("machines", 14, "run: number of machines of all kinds")
		writers  = flag.Int("writers", 4, "run: number of goroutines that write")
		seed     = flag.Int64("seed", 1, "run: seed of all random choices")
		from     = flag.String("from", "", "run: continue with a copy of this file, and print the lines of <file>.lines first")
		lives    = flag.Int("lives", 0, "run: number of processes that first write to the same file and are killed")
		vacuum   = flag.Int64("vacuum", 0, "run: number of writes between two vacuums, 0 = no vacuum")
		bytes    = flag.Int64("journal", 0, "size of the file's journal in bytes, as in Options")
		large    = flag.Bool("large", false, "open the file like a large one, whose checks are deferred")
	)
	flag.Parse()
	journal, vacuums, boltbridge.DeferChecks = *bytes, *vacuum, *large
	switch *mode {
	case "verify":
		verifyAll(os.Stdin, os.Stdout)
	case "run":
		if *from != "" {
			must(copyImage(*from))
		}
		rnd := rand.New(rand.NewSource(*seed))
		for n := range *lives {
			must(liveAndDie(rnd, "-mode", "run", "-appends", "0", "-seed", fmt.Sprint(*seed+int64(n)+1),
				fmt.Sprint("-large=", *large), "-journal", fmt.Sprint(journal), "-vacuum", fmt.Sprint(vacuums), "-machines", fmt.Sprint(*machines), "-writers", fmt.Sprint(*writers)))
		}
		if *appends == 0 {
			life(dbName, *machines, *writers, *seed, nil)
			return
		}
		for n := range int64(2) { // with a clean close between them
			var left atomic.Int64
			left.Store((*appends + n) / 2)
			life(dbName, *machines, *writers, *seed*2+n, &left)
		}
	default:
		fatal(fmt.Errorf("mode %q is neither run nor verify", *mode))
	}
}

// verifyAll verifies the file at each path that it reads from in.
func verifyAll(in io.Reader, out io.Writer) {
	w := bufio.NewWriter(out)
	for lines := bufio.NewScanner(in); lines.Scan(); {
		have, err := verify(lines.Text())
		for m, seq := range have {
			fmt.Fprintf(w, "HAVE %s %d\n", m, seq)
		}
		if err != nil {
			fmt.Fprintf(w, "BAD %.2000q\n", err.Error())
		} else {
			fmt.Fprintln(w, "OK")
		}
		w.Flush()
	}
}

// copyImage makes a durable copy of a crash image to serve as this run's file, and reprints the
// output lines that belong to the image.
func copyImage(image string) error {
	lines, err := os.ReadFile(image + ".lines")
	if err != nil {
		return err
	}
	b, err := os.ReadFile(image)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(dbName+".copy", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err := f.Write(b); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := os.Rename(dbName+".copy", dbName); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(dbName))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Sync(); err != nil {
		return err
	}
	_, err = os.Stdout.Write(lines)
	return err
}

// liveAndDie runs this program with the given arguments, and kills it a random time after the file
// appears.
func liveAndDie(rnd *rand.Rand, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := exec.Command(self, args...)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	if err := c.Start(); err != nil {
		return err
	}
	for made := false; !made; time.Sleep(time.Millisecond) {
		_, err := os.Stat(dbName)
		if made = err == nil; !made && !os.IsNotExist(err) {
			return err
		}
	}
	time.Sleep(time.Duration(50+rnd.Intn(400)) * time.Millisecond)
	if err := c.Process.Kill(); err != nil {
		return err
	}
	if err := c.Wait(); c.ProcessState.Exited() {
		return fmt.Errorf("the workload ended before it was killed: %w", err)
	}
	return nil
}
