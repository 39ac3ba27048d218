package backup

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// Servers without a lease notice each other through one object, which contains the name of a
// generation. A server writes its own name there when it starts, and again whenever it reads a
// different one. So the object keeps changing exactly as long as several servers run, and a server
// that is alone only reads it.
const (
	writerName = "writer"
	maxWriter  = 256 // bytes

	firstLook  = 2 * time.Second
	lookEvery  = 10 * time.Second
	idleLooks  = 6  // An idle server that is alone reads the object at every sixth look.
	eagerLooks = 12 // A server that has just started reads it at every look.
	quietLooks = 4  // If the object stays the same for this many looks, the other server has stopped.
)

// watchOthers keeps Stats.OtherServer up to date until ctx is done, unless a lease is used. It also
// starts a self-check when the lease or the writer object has disappeared, which suggests that
// someone has emptied the target.
func (c *service) watchOthers(ctx context.Context) {
	select {
	case <-c.started:
	case <-ctx.Done():
		return
	}
	if term, err := leaseTerm(c.opt.Target); term > 0 || err != nil {
		c.watchLease(ctx)
		return
	}
	w := watcher{backup: c, client: c.client.OnFailure(nil), quiet: quietLooks}
	wait := firstLook
	var seen uint64 // the latest change when the object was last read
	for look := 0; ; look++ {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		last := c.tails.last
		c.mu.Unlock()
		wait = lookEvery
		idleAndAlone := last == seen && w.quiet >= quietLooks
		lookIsDue := look < eagerLooks || look%idleLooks == 0
		if idleAndAlone && !lookIsDue {
			continue
		}
		seen = last
		// The log writer reports a target that fails. One that rejects this object will do so
		// again.
		if err := w.look(ctx); errors.Is(err, fs.ErrPermission) {
			wait = time.Hour
		}
	}
}

// watchLease starts a self-check whenever the lease has disappeared, until ctx is done.
func (c *service) watchLease(ctx context.Context) {
	leased, ok := c.opt.Target.(interface{ Emptied() <-chan struct{} })
	if !ok {
		return
	}
	for {
		select {
		case <-leased.Emptied():
			signal(c.checkNow)
		case <-ctx.Done():
			return
		}
	}
}

// A watcher looks for other servers that write to the same target.
type watcher struct {
	backup *service
	client *continuous.Client
	signed bool // it has stored its name since it last read another
	quiet  int  // looks since it last read another name
}

// look reads the writer object to find out whether another server is running. Unless the object
// already contains the name of this server's generation, look then writes that name to it.
func (w *watcher) look(ctx context.Context) error {
	own := w.backup.writer.g.Name
	if w.signed {
		b, err := w.client.Get(ctx, writerName, maxWriter)
		if err != nil && !continuous.IsMissing(err) {
			return err
		}
		if err != nil {
			signal(w.backup.checkNow)
		}
		name := string(b)
		w.signed = name == own
		w.quiet++
		if !w.signed && continuous.ParseGeneration(name) != nil {
			w.quiet = 0
		}
		w.report(w.quiet < quietLooks, name)
	}
	if w.signed {
		return nil
	}
	err := w.client.Put(ctx, writerName, []byte(own))
	w.signed = err == nil
	return err
}

// report records whether another server is running, and logs when that changes.
func (w *watcher) report(running bool, generation string) {
	c := w.backup
	c.mu.Lock()
	was := c.stats.OtherServer
	c.stats.OtherServer = running
	c.mu.Unlock()
	switch {
	case running && !was:
		c.log.Warn("another server with a copy of this database stores its changes in the same continuous backup: stop one of the two servers, or give one a different backup location",
			"file", c.path, "other", generation)
	case was && !running:
		c.log.Info("the other server no longer writes to the continuous backup; if both servers stored records, `savepoint restore` needs -generation to select a timeline", "file", c.path)
	}
}
