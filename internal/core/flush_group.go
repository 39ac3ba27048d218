package core

import (
	"errors"
	"math/bits"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A saveGroup is a set of machines whose unsaved writes have the option Within, and are stored at
// the same time so that they share a commit.
type saveGroup struct {
	due      time.Time
	delay    time.Duration // of the write that has begun the group
	machines []*Machine    // guarded by saveGroups.mu until the group is closed
}

// saveGroups holds the groups that machines can join. There is one for each power of two of the
// delay, so that short delays do not cause additional snapshots of the machines with long ones.
type saveGroups struct {
	mu   sync.Mutex
	open [64]*saveGroup
}

// maxSaveWait limits how long a queued snapshot waits for the others of its group to be encoded.
const maxSaveWait = 10 * time.Millisecond

// joinSaveGroup makes sure that a locked machine is in a group that is due after at most delay.
func (db *DB) joinSaveGroup(m *Machine, delay time.Duration) {
	u, latest := m.unsaved, time.Now().Add(delay)
	if !u.due.IsZero() && !u.due.After(latest) {
		return
	}
	s := &db.saves
	s.mu.Lock()
	defer s.mu.Unlock()
	open := &s.open[bits.Len64(uint64(delay))]
	if *open == nil || (*open).due.After(latest) {
		g := &saveGroup{due: latest, delay: delay}
		*open = g
		time.AfterFunc(delay, func() {
			s.mu.Lock()
			if *open == g {
				*open = nil
			}
			s.mu.Unlock()
			db.saveTogether(g)
		})
	}
	(*open).machines = append((*open).machines, m)
	u.due = (*open).due
}

// saveTogether queues the snapshots of a closed group, and then lets their commit begin. It does not
// wait for a machine that is locked. Nothing waits for the commit either, so a stalled disk piles
// up only queued steps, which Options.QueueBytes limits.
func (db *DB) saveTogether(g *saveGroup) {
	opt := *savepoint.DefaultWriteOptions
	opt.Within = min(g.delay, maxSaveWait)
	var queuing sync.WaitGroup
	queuing.Add(1)
	defer queuing.Done()
	for _, m := range g.machines {
		awaited := m.tryLock()
		if awaited {
			m.Unlock()
			queuing.Add(1)
		}
		go func() {
			ack := db.saveMember(m, g, &opt)
			if awaited {
				queuing.Done()
			}
			if ack != nil {
				queuing.Wait()
				ack.group.Hurry()
			}
		}()
	}
}

// saveMember queues the unsaved writes of m if they still belong to g. It returns the Ack of the
// step, or nil.
func (db *DB) saveMember(m *Machine, g *saveGroup, opt *savepoint.WriteOptions) (ack *Ack) {
	if m.Lock(db.Background, callback.Library) != nil {
		return nil
	}
	member := m.unsaved != nil && m.unsaved.due.Equal(g.due)
	m.Unlock()
	if !member {
		return nil
	}
	db.saveInBackground(m, func() error {
		ack = db.goSave(db.Background, m.Kind, m.ID, opt)
		_, err := ack.Peek()
		if errors.Is(err, savepoint.ErrStopped) { // No later save can store them either.
			db.abandon(db.Background, m.Kind, m.ID, err)
		}
		return err
	})
	return ack
}

// patience returns how long the next step of a locked machine may wait for others to share its sync.
// The unsaved writes that it stores keep their deadline.
func (m *Machine) patience(op Op, opt *savepoint.WriteOptions) time.Duration {
	switch u, within := m.unsaved, op.within(opt); {
	case u == nil || op == OpFlush:
		return within
	case u.saver != nil: // Their interval may end before their group is due.
		return min(within, noDelay)
	default:
		return min(within, max(noDelay, time.Until(u.due)))
	}
}

// hurry is called for a locked machine whose caller is going to wait for ack. If that is the Ack of
// an unsaved write that has been queued since, waiting would not start the commit.
func (m *Machine) hurry(ack *Ack) {
	if !ack.Resolved() {
		m.awaited().group.Hurry()
	}
}
