package cleanup

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
)

// A dirtyFile has had an erasure, and a vacuum of it takes some time.
type dirtyFile struct {
	boltbridge.File // nil
	since           time.Time
	content         int64
	takes           time.Duration
}

func (f *dirtyFile) Cleanup() boltbridge.Cleanup       { return boltbridge.Cleanup{Since: f.since} }
func (f *dirtyFile) Content() int64                    { return f.content }
func (f *dirtyFile) Protection() boltbridge.Protection { return boltbridge.Protection{} }
func (f *dirtyFile) EncryptRest(context.Context) error { return nil }
func (f *dirtyFile) Stopped() error                    { return nil }

func (f *dirtyFile) VacuumIfOwed(ctx context.Context, _ int64) (bool, error) {
	if err := pace.Rest(ctx, f.takes); err != nil {
		return false, err
	}
	f.since = time.Time{}
	return true, nil
}

func cleanerOf(t *testing.T, f *dirtyFile) *Cleaner {
	log := slog.New(slog.DiscardHandler)
	tasks := task.NewGroup(log)
	t.Cleanup(func() { tasks.Stop(task.BeforeEngine) })
	return New(Env{File: f, Tasks: tasks, Log: log, Replaced: func() {}})
}

func TestFinish_OnlyASmallFile(t *testing.T) {
	for content, cleaned := range map[int64]bool{64 << 20: true, 64<<20 + 1: false} {
		f := &dirtyFile{since: time.Now(), content: content}
		cleanerOf(t, f).Finish(t.Context())
		assert.Equal(t, cleaned, f.since.IsZero(), content)
	}
}

func TestFinish_LeavesTimeToClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cleanerOf(t, &dirtyFile{since: time.Now(), takes: time.Minute}).Finish(ctx)
		assert.NoError(t, ctx.Err())
	})
}

func TestStart_AfterTheClockWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &dirtyFile{since: time.Now().AddDate(1, 0, 0)}
		cleanerOf(t, f).Start()
		synctest.Wait()
		assert.Zero(t, f.since)
	})
}

// A canceled handover leaves the server running.
func TestInterrupt_ResumesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &dirtyFile{since: time.Now().Add(-2 * deadline), takes: 10 * time.Second}
		c := cleanerOf(t, f)
		c.Start()
		synctest.Wait()
		c.Interrupt()
		time.Sleep(2 * f.takes)
		require.Len(t, c.Reasons(), 1)
		assert.Contains(t, c.Reasons()[0].Text, "no vacuum has finished")
		time.Sleep(resumeAfter)
		synctest.Wait()
		assert.Empty(t, c.Reasons())
	})
}

func TestReasons_FileThatCannotBeReplaced(t *testing.T) {
	f := new(dirtyFile)
	c := cleanerOf(t, f)
	c.env.Irreplaceable = errors.New("it is a mount point")
	assert.Empty(t, c.Reasons())
	f.since = time.Now()
	require.Len(t, c.Reasons(), 1)
	assert.Contains(t, c.Reasons()[0].Text, "it is a mount point")
}
