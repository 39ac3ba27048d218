//go:build unix

package handover_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The steps of a successful handover. At lateSteps, the new process may already be serving.
var (
	oldSteps = []string{"greeted", "extracted", "asked", "sent listener", "prepared", "drained", "closed", "released", "finished", "replaced"}
	newSteps = []string{"connected", "welcomed", "has extract", "rehearsed", "has listener", "may open", "opened", "registered", "started", "has socket", "serving", "followed"}

	lateSteps = []string{"released", "finished", "replaced", "serving", "followed"}
)

func TestKill_CoversAllSteps(t *testing.T) {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	step := regexp.MustCompile(`(?:\.step\(|"handover: step", "step", )"([^"]+)"`)
	var logged []string
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, err := os.ReadFile(name)
		require.NoError(t, err)
		for _, match := range step.FindAllSubmatch(source, -1) {
			logged = append(logged, string(match[1]))
		}
	}
	assert.ElementsMatch(t, logged, slices.Concat(oldSteps, newSteps, []string{"postponed", "reopened"}))
}

// At each step of either process, that process waits while the test kills it or the other one.
func TestKill_AtEachStep(t *testing.T) {
	for _, step := range slices.Concat(oldSteps, newSteps, []string{"postponed"}) {
		for _, victim := range []string{"old", "new"} {
			t.Run(step+"/"+victim, func(t *testing.T) {
				long.Sample(t, step == "closed" || ((step == "prepared" || step == "started") && long.Race()))
				t.Parallel()
				killAt(t, step, victim)
			})
		}
	}
}

func killAt(t *testing.T, step, victim string) {
	h := newHost(t)
	oldRelease, newRelease := release{Name: "old", PauseAt: step}, release{Name: "new"}
	if slices.Contains(newSteps, step) {
		oldRelease.PauseAt, newRelease.PauseAt = "", step
	}
	old := h.spawn(oldRelease)
	stop := h.play()
	h.awaitServing(old)
	finishSlow := func() {}
	if step == "postponed" {
		finishSlow = h.slowMove(old)
	}
	next := h.spawn(newRelease)
	if step == "postponed" {
		finishSlow = h.postpone(old, finishSlow)
	}
	paused := old
	if next.PauseAt != "" {
		paused = next
	}
	paused.awaitStep(step)
	dead, survivor := old, next
	if victim == "new" {
		dead, survivor = next, old
	}
	dead.kill()
	paused.resume()
	finishSlow()

	if survivor == old && slices.Contains(lateSteps, step) {
		after := h.moves.next()
		await(t, "the old process serves or leaves", func() bool { return old.reached("replaced") || h.moves.ackedBy(old, after) })
		if old.reached("replaced") { // The handover was complete, so this is an ordinary crash.
			survivor = h.spawn(release{Name: "restarted"})
			require.NoError(t, old.wait())
		}
	}
	h.awaitServing(survivor)
	stop()
	if victim == "new" && !slices.Contains(lateSteps, step) {
		assert.Empty(t, h.moves.failed())
	}
	if !slices.Contains(lateSteps, step) { // Otherwise the next process removes what is left.
		h.awaitFiles("games.db", "games.db.admin", "games.db.handover")
	}

	// The survivor can hand over in turn.
	last := h.spawn(release{Name: "last"})
	require.NoError(t, survivor.wait())
	assert.False(t, last.logged(listened))
	h.move(last.awaitStep("serving"))
	h.finish(last)
	h.awaitFiles("games.db")
}

// postpone keeps a slow move running in old until old has ended a pause because of it. finish ends
// the move that is running now, and the result ends the last one.
func (h *host) postpone(old *server, finish func()) func() {
	old.awaitStep("prepared")
	// The old process does not pause while it waits for a move that is already slow.
	for !old.reached("postponed") {
		previous := finish
		finish = h.slowMove(old)
		previous()
		time.Sleep(300 * time.Millisecond) // More than Drain.
	}
	return finish
}

func TestKill_WhileTakingBack(t *testing.T) {
	h := newHost(t)
	old := h.spawn(release{Name: "old", PauseAt: "reopened"})
	stop := h.play()
	h.awaitServing(old)
	require.Error(t, h.spawn(release{Name: "new", Fault: panicInStart}).wait())
	old.awaitStep("reopened").kill()
	restarted := h.spawn(release{Name: "restarted"})
	h.awaitServing(restarted)
	stop()
	h.finish(restarted)
}

func TestKill_BothInTheRehearsal(t *testing.T) {
	h := newHost(t)
	old := h.spawn(release{Name: "old"})
	h.move(old)
	next := h.spawn(release{Name: "new", PauseAt: "has extract"}).awaitStep("has extract")
	old.kill()
	next.kill()
	h.client.CloseIdleConnections()
	restarted := h.spawn(release{Name: "restarted"})
	h.move(restarted)
	h.finish(restarted)
	h.awaitFiles("games.db")
}
