package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// asChild is the environment variable that makes the test binary run as the command.
const asChild = "CRASHLOAD_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(asChild) != "" {
		main()
		return
	}
	os.Exit(long.RunOnDisk(m))
}

// promises holds what a workload printed.
type promises struct {
	acked map[string]uint64
	begun map[string][]part // by the latest process
}

// read parses the output of one process.
func (p *promises) read(out string) (acks int) {
	if p.acked == nil {
		p.acked = map[string]uint64{}
	}
	p.begun = map[string][]part{}
	for line := range strings.Lines(out) {
		var name string
		var lo, hi uint64
		if !strings.HasSuffix(line, "\n") {
			continue // truncated by the kill
		}
		if n, _ := fmt.Sscanf(line, "BEGIN %s %d %d", &name, &lo, &hi); n == 3 {
			p.begun[name] = append(p.begun[name], part{name, lo, hi})
		} else if n, _ := fmt.Sscanf(line, "ACK %s %d", &name, &hi); n == 2 {
			p.acked[name] = max(p.acked[name], hi)
			acks++
		}
	}
	return acks
}

// broken compares the verifier's output with the promises. The records that the verifier found
// count as promised from then on.
func (p *promises) broken(output string) string {
	have := map[string]uint64{}
	for line := range strings.Lines(output) {
		var name string
		var seq uint64
		if n, _ := fmt.Sscanf(line, "HAVE %s %d", &name, &seq); n == 2 {
			have[name] = seq
		}
	}
	if !strings.HasSuffix("\n"+output, "\nOK\n") {
		return output[strings.LastIndex("\n"+strings.TrimSuffix(output, "\n"), "\n"):]
	}
	for name, seq := range p.acked {
		if have[name] < seq {
			return fmt.Sprintf("LOST: %s was acknowledged up to %d and is at %d", name, seq, have[name])
		}
	}
	for name, seq := range have {
		whole, top := seq == p.acked[name], p.acked[name]
		for _, b := range p.begun[name] {
			whole, top = whole || seq == b.Hi, max(top, b.Hi)
		}
		if seq > top {
			return fmt.Sprintf("FUTURE: %s is at %d, issued was %d", name, seq, top)
		}
		if !whole {
			return fmt.Sprintf("TORN: %s is at %d, inside a write", name, seq)
		}
		p.acked[name] = seq
	}
	return ""
}

// TestPromises_HasTeeth checks that the comparison of the kill test detects each kind
// of loss.
func TestPromises_HasTeeth(t *testing.T) {
	out := "BEGIN a 1 2\nACK a 2\nBEGIN a 3 5\nBEGIN b 1 1\nACK b 1\nACK b 99"
	for output, want := range map[string]string{
		"HAVE a 2\nHAVE b 1\nOK\n":           "",
		"HAVE a 5\nHAVE b 1\nOK\n":           "",
		"HAVE a 1\nHAVE b 1\nOK\n":           "LOST",
		"HAVE a 2\nOK\n":                     "LOST",
		"HAVE a 4\nHAVE b 1\nOK\n":           "TORN",
		"HAVE a 6\nHAVE b 1\nOK\n":           "FUTURE",
		"HAVE a 2\nHAVE b 1\nBAD \"x\"\n":    "BAD",
		"HAVE a 2\nHAVE b 1\n":               "HAVE",
		"HAVE a 2\nHAVE b 1\nHAVE c 1\nOK\n": "FUTURE",
	} {
		var p promises
		assert.Equal(t, 3-1, p.read(out), "acknowledgements")
		got := p.broken(output)
		assert.Equal(t, want == "", got == "", "%q: %q", output, got)
		assert.Contains(t, got, want)
	}
}

// ackWatcher collects the output of a workload, and calls onAck at the first acknowledgement.
type ackWatcher struct {
	text  bytes.Buffer
	onAck func()
}

func (w *ackWatcher) Write(b []byte) (int, error) {
	w.text.Write(b)
	if w.onAck != nil && bytes.Contains(w.text.Bytes(), []byte("ACK ")) {
		w.onAck()
		w.onAck = nil
	}
	return len(b), nil
}

// TestKill kills the workload with SIGKILL at random times, on one growing file. After each kill it
// checks that:
//
//   - every acknowledged write and every tagged snapshot is present and intact, for every machine
//     and strategy;
//   - an unacknowledged write is either complete, on all its machines, or absent;
//   - nothing is present that was never written;
//   - the file opens immediately for reading and for writing, keys are remembered, and every
//     machine accepts new writes, which survive reopening.
//
// Every other run of the workload vacuums the file repeatedly.
//
// The quick test kills twice, and the full test runs for 150 seconds. CRASHLOAD_KILLS sets a number
// of kills instead.
func TestKill(t *testing.T) {
	least := long.Pick(2, 5)
	enough := time.Duration(long.N(t, long.Pick(0, 1), 150)) * time.Second
	kills, _ := strconv.Atoi(os.Getenv("CRASHLOAD_KILLS"))
	self, err := os.Executable()
	require.NoError(t, err)
	rnd := rand.New(rand.NewSource(int64(long.Seed(t))))
	dir, copies := t.TempDir(), t.TempDir()
	path, image := filepath.Join(dir, dbName), filepath.Join(copies, dbName)

	var p promises
	start, acks, rounds := time.Now(), 0, 0
	for ; rounds < kills || (kills == 0 && (rounds < least || time.Since(start) < enough)); rounds++ {
		life := time.Duration(20+rnd.Intn(281)) * time.Millisecond
		var out ackWatcher
		var complaints bytes.Buffer
		c := exec.Command(self, "-mode", "run", "-appends", "0", "-vacuum", fmt.Sprint(rounds%2*50), "-seed", fmt.Sprint(rnd.Int31()))
		c.Dir, c.Env = dir, append(os.Environ(), asChild+"=1")
		c.Stdout, c.Stderr = &out, &complaints
		killLater := func() { time.AfterFunc(life, func() { c.Process.Kill() }) }
		// The first run may be killed while it starts. If it acknowledges nothing, the life of the
		// next run is counted from its first acknowledgement.
		awaitAck := acks == 0 && (rounds > 0 || kills == 1)
		if awaitAck {
			out.onAck = killLater
		}
		require.NoError(t, c.Start())
		if !awaitAck {
			killLater()
		}
		err := c.Wait()
		require.False(t, c.ProcessState.Exited(), "the workload ended by itself: %v\n%s", err, complaints.String())
		acks += p.read(out.text.String())

		file, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) && len(p.acked) == 0 {
			continue // killed before there was a file
		}
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(image, file, 0o600)) // the verifier's writes must not help the next run
		if broken := p.broken(output(t, image)); broken != "" {
			kept := filepath.Join(t.ArtifactDir(), dbName)
			assert.NoError(t, os.WriteFile(kept, file, 0o600))
			require.Fail(t, broken, "round %d; the file is %s", rounds, kept)
		}
	}
	t.Logf("%d kills, %d acknowledgements, %d machines, in %.1fs", rounds, acks, len(p.acked), time.Since(start).Seconds())
	assert.NotZero(t, acks)
}
