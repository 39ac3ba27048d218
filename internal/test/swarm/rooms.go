package swarm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	realtime "github.com/liap-tui/savepoint/room"
)

// With the feature "rooms", a run ends by playing duels with package room, on the database that it
// has left. Restarts, kills, handovers, failed writes, purges and restores interrupt them. Whenever
// the database is opened, and at the end, the run checks that:
//
//  1. A duel is paid if and only if each of its players who is not purged has its prize, once.
//  2. A duel whose result a connection has seen is paid.
//  3. No purged profile exists.
//
// Every duel must also reach its result.
type (
	duel struct {
		Name    string
		Players []string
		Left    int // ticks
		Paid    bool
	}
	challenged duel
	fenced     struct{ Inputs []realtime.Input[bool] } // A false input is a foul.
	settled    struct{}

	profile struct{ Prizes []string }
	joined  struct{}
	awarded struct{ Duel string }
)

func (e challenged) Apply(d *duel, _ sp.Meta) error {
	d.Name, d.Players, d.Left = e.Name, slices.Clone(e.Players), e.Left
	return nil
}

func (e fenced) Apply(d *duel, _ sp.Meta) error {
	d.Left--
	if slices.ContainsFunc(e.Inputs, func(in realtime.Input[bool]) bool { return !in.Value }) {
		return errors.New("a foul")
	}
	return nil
}

func (settled) Apply(d *duel, _ sp.Meta) error      { d.Paid = true; return nil }
func (joined) Apply(*profile, sp.Meta) error        { return nil }
func (e awarded) Apply(p *profile, _ sp.Meta) error { p.Prizes = append(p.Prizes, e.Duel); return nil }

var duelists = []string{"ann", "bob", "cem", "dee", "eva"}

// A hall is the server of the duels.
type hall struct {
	*world
	duels    *sp.Store[duel]
	profiles *sp.Store[profile]
	rooms    *realtime.Rooms[duel, bool]
	disk     *faulty.Engine // with the feature "memory"
	stop     context.CancelFunc
	viewers  sync.WaitGroup

	started int
	purged  map[string]bool
	results sync.Map // has the name of each duel whose result was shown
}

func (w *world) checkRooms() {
	if !w.on("rooms") {
		return
	}
	w.rng = sourceFor(w.Seed, "rooms")
	h := &hall{world: w, purged: map[string]bool{}, stop: func() {}}
	defer h.stopRooms()
	h.connectHall(ctx)
	if w.on("shared") {
		_, err := realtime.Run(ctx, h.duels, h.game())
		w.expect("room.Run with Shared", sp.ErrUnsupported, err)
		w.disconnect()
		return
	}
	for _, id := range duelists {
		_, err := h.profiles.Append(ctx, id, joined{})
		w.must("create a profile", err)
	}
	h.runRooms()
	events := []func(){h.restart, h.purgeProfile}
	if w.on("kill") {
		events = append(events, h.killHall)
	}
	if w.on("handover") {
		events = append(events, h.handOverHall)
	}
	if w.on("restore") {
		events = append(events, h.restoreHall)
	}
	if w.on("memory") { // The writes to a file cannot be made to fail.
		events = append(events, h.failWrites)
	}
	for range 5 {
		w.ops.Add(1)
		h.startDuels()
		pick(w.rng, events)()
	}

	w.log("all duels are played to the end")
	limited, cancel := context.WithTimeout(ctx, w.env.waitLimit)
	defer cancel()
	for _, name := range h.audit(false) {
		w.must("the frames of a duel", h.follow(limited, name))
	}
	w.same("unpaid duels", "", 0, len(h.audit(false)))
	h.audit(true)
	h.stopRooms()
	w.disconnect()
	w.use("rooms")
}

// connectHall opens the closed database, and registers the kinds.
func (h *hall) connectHall(ctx context.Context) {
	o := h.raceOptions()
	var err error
	if h.on("memory") {
		h.disk = faulty.Wrap(keptEngine{h.memory})
		o.Engine = h.disk
		h.db, err = sp.Open(h.path(), o)
		h.must("Open", err)
	} else {
		h.connect(ctx, h.path(), o)
	}
	h.duels, err = sp.Register(h.db, sp.Kind[duel]{
		Name: "duel", Events: sp.Events[duel]{"challenged": challenged{}, "fenced": fenced{}, "settled": settled{}},
		Strategy: h.Strategies[0], Snapshot: h.Snapshots, Recorded: h.Recorded, Unrecorded: !h.Recorded,
		Final: []string{"paid"},
		Phase: func(d *duel) string {
			if d.Paid {
				return "paid"
			}
			return "playing"
		},
	})
	h.must("Register", err)
	h.profiles, err = sp.Register(h.db, sp.Kind[profile]{
		Name: "profile", Events: sp.Events[profile]{"joined": joined{}, "awarded": awarded{}},
		Strategy: h.Strategies[len(h.Strategies)-1], Recorded: true, Erasable: h.Erasable,
	})
	h.must("Register", err)
}

func (h *hall) game() realtime.Game[duel, bool] {
	profiles := h.profiles
	return realtime.Game[duel, bool]{
		Rate:   1000,
		Phases: []string{"playing"},
		Tick:   func(_ *duel, inputs []realtime.Input[bool]) sp.Event[duel] { return fenced{inputs} },
		Frame:  func(d *duel, _ string) ([]byte, error) { return fmt.Append(nil, d.Left), nil },
		Over:   func(d *duel) bool { return d.Left <= 0 },
		Pay: func(d *duel, p *realtime.Payout) sp.Event[duel] {
			for _, id := range d.Players {
				p.Give(profiles, id, awarded{d.Name})
			}
			return settled{}
		},
	}
}

// runRooms checks what is stored, and resumes the duels.
func (h *hall) runRooms() {
	unpaid := h.audit(true)
	running, stop := context.WithCancel(ctx)
	h.stop = stop
	var err error
	h.rooms, err = realtime.Run(running, h.duels, h.game())
	h.must("room.Run", err)
	for _, name := range unpaid {
		h.maybeWatch(name)
	}
}

func (h *hall) stopRooms() {
	h.stop()
	h.viewers.Wait()
}

const maxDuels = 4

// startDuels starts up to maxDuels duels, and returns at a random point of them.
func (h *hall) startDuels() {
	for range 1 + h.rng.IntN(maxDuels) {
		h.started++
		seats := h.rng.Perm(len(duelists))
		d := challenged{Name: fmt.Sprint("duel", h.started), Players: []string{duelists[seats[0]], duelists[seats[1]]}, Left: h.rng.IntN(12)}
		h.log("%s starts: %v, %d ticks", d.Name, d.Players, d.Left)
		h.must("Rooms.Start", h.rooms.Start(ctx, d.Name, d))
		h.maybeWatch(d.Name)
	}
	time.Sleep(time.Duration(h.rng.IntN(8000)) * time.Microsecond)
}

func (h *hall) maybeWatch(name string) {
	if h.chance(3) {
		return
	}
	h.viewers.Go(func() {
		if err := h.follow(ctx, name); err != nil && !errors.Is(err, sp.ErrClosed) {
			h.notice("the frames of a duel end with "+class(err), "%s: %v", name, err)
		}
	})
}

// follow answers the frames of a duel, sometimes with a foul, and notes its result.
func (h *hall) follow(ctx context.Context, name string) error {
	for frame, err := range h.rooms.Frames(ctx, name, "") {
		if err != nil {
			return err
		}
		if string(frame) == "0" {
			h.results.Store(name, true)
			if h.die != nil {
				fmt.Println(resultPrefix + name)
			}
		}
		_ = h.rooms.Send(name, "ann", string(frame) != "3") // The duel may have ended.
	}
	return nil
}

// audit returns the duels that are not paid. If idle is set, no payout is under way, and audit checks
// the prizes.
func (h *hall) audit(idle bool) (unpaid []string) {
	due, paid := map[string][]string{}, map[string]bool{}
	for head, err := range h.duels.List(ctx, sp.ListOptions{}) {
		h.must("List of the duels", err)
		st, err := h.duels.Load(ctx, head.ID)
		h.must("Load of a duel", err)
		if paid[head.ID] = st.Value.Paid; !st.Value.Paid {
			unpaid = append(unpaid, head.ID)
			continue
		}
		for _, id := range st.Value.Players {
			due[id] = append(due[id], head.ID)
		}
	}
	if !idle {
		return unpaid
	}
	for name := range h.results.Range {
		h.same("a duel whose result was shown is paid", name, true, paid[name.(string)])
	}
	for _, id := range duelists {
		st, err := h.profiles.Load(ctx, id)
		if !h.purged[id] {
			h.must("Load of a profile", err)
			h.same("the prizes of a profile", id, strings.Join(slices.Sorted(slices.Values(due[id])), " "),
				strings.Join(slices.Sorted(slices.Values(st.Value.Prizes)), " "))
		} else {
			h.expect("Load of a purged profile", sp.ErrNotFound, err)
		}
	}
	return unpaid
}

func (h *hall) closeHall() {
	h.stopRooms()
	h.disconnect()
}

func (h *hall) restart() {
	h.log("the rooms restart")
	h.closeHall()
	h.connectHall(ctx)
	h.runRooms()
}

func (h *hall) purgeProfile() {
	if id := pick(h.rng, duelists); !h.purged[id] {
		h.log("profile %s is purged", id)
		h.must("Purge of a profile", h.profiles.Purge(ctx, id))
		h.purged[id] = true
	}
}

// failWrites fills the disk for a moment. The rooms try again after a second, or at a restart.
func (h *hall) failWrites() {
	h.log("the writes of the rooms fail")
	heal := h.disk.Inject(faulty.RejectAllSteps(sp.ErrDiskFull))
	time.Sleep(10 * time.Millisecond)
	heal()
	// Close reports a failed tick that its room has not seen, unless the duel was loaded again.
	_ = h.db.Flush(ctx)
	h.audit(false)
}

// handOverHall lets the rooms play until the last moment of a handover.
func (h *hall) handOverHall() {
	h.log("the rooms are handed over")
	db, released, finished := h.db, make(chan struct{}), make(chan struct{})
	stop := h.stop
	leaving := succession.Leaving{
		LastCall: func() error { stop(); return nil },
		Released: func() { close(released) },
	}
	var err error
	go func() {
		defer close(finished)
		err = db.Shutdown(succession.WithLeaving(ctx, leaving))
	}()
	select {
	case <-released:
	case <-finished:
		h.must("Shutdown", err)
	}
	h.stopRooms()
	h.connectHall(succession.WithArriving(ctx, finished))
	<-finished
	h.must("Shutdown", err)
	h.runRooms()
}

// restoreHall copies the file during play, purges a profile, and returns to the copy. An erasable
// profile then lacks its key, and is purged again. Any other is back, as documented.
func (h *hall) restoreHall() {
	h.log("the rooms return to a backup")
	file, purged := h.file(fmt.Sprintf("duels-%d.db", h.ops.Load())), maps.Clone(h.purged)
	shown := maps.Collect(h.results.Range)
	_, err := h.db.BackupFile(ctx, file)
	h.must("BackupFile", err)
	h.purgeProfile()
	h.closeHall()
	h.must("remove the file", os.Remove(h.path()))
	if h.on("url") {
		h.rollBackTo(file)
	} else {
		h.copyFile(file, h.path())
	}
	h.results.Clear()
	for name := range shown {
		h.results.Store(name, true)
	}
	if !h.Erasable {
		h.purged = purged
	}
	h.connectHall(ctx)
	for id := range h.purged {
		if !purged[id] {
			h.must("Purge of a restored profile", h.profiles.Purge(ctx, id))
		}
	}
	h.runRooms()
}

// hallVariable is the environment variable that holds the path of a hallAssignment.
const hallVariable = "SAVEPOINT_SWARM_HALL"

// resultPrefix begins the line with which a child process reports that it has shown a result.
const resultPrefix = "result of "

// A hallAssignment makes a child process play duels, and kill itself.
type hallAssignment struct {
	World   handover
	Seed    uint64
	Started int
	Purged  map[string]bool
}

// hallRounds is how often a child process starts duels.
const hallRounds = 2

func (h *hall) killHall() {
	h.log("the rooms run in a process that is killed")
	h.closeHall()
	markers, path := h.pruneMarkers(), h.file("hall")
	b, err := json.Marshal(hallAssignment{h.handover, h.rng.Uint64(), h.started, h.purged})
	h.must("write the assignment", errors.Join(err, os.WriteFile(path, b, 0o600)))
	limited, cancel := context.WithTimeout(ctx, h.env.waitLimit)
	defer cancel()
	out, err := h.env.runAgain(limited, hallVariable+"="+path)
	if err == nil || limited.Err() != nil {
		h.fail("the child process of the rooms is not killed", "%v\n%s", err, out)
	}
	for line := range bytes.Lines(out) {
		name, ok := strings.CutPrefix(strings.TrimSpace(string(line)), resultPrefix)
		if !ok {
			h.fail("the child process of the rooms fails", "%s", out)
		}
		h.results.Store(name, true)
	}
	h.started += maxDuels * hallRounds
	h.expirePruneMarkers(markers)
	h.connectHall(ctx)
	h.runRooms()
}

// runHallChild is the main function of the process that killHall starts. It does not return.
func runHallChild(path string, e *Engine) {
	var a hallAssignment
	b, err := os.ReadFile(path)
	if err = errors.Join(err, json.Unmarshal(b, &a)); err != nil {
		panic(err)
	}
	w := newWorld(environment{engine: e, waitLimit: time.Minute}, a.World)
	w.Location.Doomed, w.rng = true, rand.New(rand.NewPCG(a.Seed, 0))
	w.die = func() {
		self, err := os.FindProcess(os.Getpid())
		if err == nil {
			err = self.Kill()
		}
		if err != nil {
			panic(err)
		}
		time.Sleep(time.Hour) // until the signal arrives
	}
	h := &hall{world: w, started: a.Started, purged: a.Purged}
	if failure := catch(func() {
		h.connectHall(ctx)
		h.runRooms()
		for range hallRounds {
			h.startDuels()
		}
		h.failIfNoticed()
	}); failure != nil {
		fmt.Printf("%+v\n", *failure)
	}
	w.die()
}
