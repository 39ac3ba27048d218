package keep_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A Turn has a clock that stops while the server is down.
type Turn struct {
	mu                sync.Mutex
	started, deadline time.Time
}

// A server stopped an hour ago, just as a turn began. The next one gives the player that hour back.
func ExampleStore_RunTimers_downtime() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	dir := must(os.MkdirTemp("", "games"))
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "games.db")
	kind := keep.Kind[Turn]{Name: "turn", Deadline: func(t *Turn) time.Time { return t.deadline }}

	then := time.Now().Add(-time.Hour).Truncate(time.Second)
	old := must(savepoint.Open(path, &savepoint.Options{Now: func() time.Time { return then }}))
	must(must(keep.Register(old, kind)).Save(ctx, "t1", &Turn{started: then, deadline: then.Add(20 * time.Millisecond)}))
	old.Close()

	db := must(savepoint.Open(path, nil))
	defer db.Close()
	turns := must(keep.Register(db, kind))
	t := must(turns.Load(ctx, "t1")).Value
	turns.RunTimers(ctx, func(ctx context.Context, id string) error {
		t.mu.Lock()
		defer t.mu.Unlock()
		if down := db.Downtime(t.started); down > 0 {
			t.started, t.deadline = time.Now(), t.deadline.Add(down)
			_, err := turns.Save(ctx, id, t)
			return err
		}
		if !t.deadline.IsZero() && !time.Now().Before(t.deadline) {
			fmt.Println("the turn has ended after", t.deadline.Sub(then).Truncate(time.Hour))
			t.deadline = time.Time{}
			defer stop()
		}
		_, err := turns.Save(ctx, id, t)
		return err
	})
	// Output: the turn has ended after 1h0m0s
}
