package swarm

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// opNoticed starts a server on a copy of the file in which a game's records are corrupt, and lets
// the command read them. The application never sees that error, so Health and the log must report it.
func (w *world) opNoticed(n name) {
	w.flush()
	if m := w.Model[n]; m == nil || !w.hasLog(n) || m.Base == m.seq() {
		return
	}
	dir := w.file("noticed")
	path := filepath.Join(dir, "games.db")
	w.must("prepare", os.Mkdir(dir, 0o700))
	defer os.RemoveAll(dir)
	_, err := w.db.BackupFile(ctx, path)
	w.must("BackupFile", err)
	hit := func(id string) bool { return id == n.ID || w.on("hideids") }
	w.must("corrupt the file", corruptFile(path, hit, "snapshots", "bases", "events"))

	var log keptLog
	db, err := sp.Open(path, &sp.Options{
		Admin: true, Encryption: w.keys(), HideIDs: w.on("hideids"), KeyStore: w.keyStore(),
		NoVerify: true, RetainEvery: -1, ScrubEvery: -1, Logger: slog.New(&log),
	})
	w.must("open the corrupt copy", err)
	defer func() { w.must("close the corrupt copy", db.Close()) }()
	reports := func() (inHealth, inLog bool) {
		isDamage := func(r report.HealthReason) bool { return r.What == "damage" }
		return slices.ContainsFunc(db.Health().Reasons, isDamage), log.count("corruption found by a read") > 0
	}
	if inHealth, inLog := reports(); inHealth || inLog {
		w.fail("corruption is reported before anything has read it", "%v", db.Health().Reasons)
	}
	w.log("the command reads the corrupt log of %v in a copy", n)
	if out, err := w.runCLI(nil, []string{"log", path, w.storedName(n.Kind) + "/" + n.ID}); err == nil {
		w.fail("the command log accepts corrupt records", "%s", out)
	}
	w.eventually("corruption that the command has found is not reported", func() error {
		if inHealth, inLog := reports(); !inHealth || !inLog {
			return log.describe(db.Health().Reasons)
		}
		return nil
	})
	w.use("noticed")
}

// A keptLog is a slog.Handler that keeps the messages of warnings and errors.
type keptLog struct {
	mu       sync.Mutex
	messages []string
}

func (*keptLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (l *keptLog) WithAttrs([]slog.Attr) slog.Handler         { return l }
func (l *keptLog) WithGroup(string) slog.Handler              { return l }

func (l *keptLog) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, r.Message)
	return nil
}

// count returns the number of messages that contain text.
func (l *keptLog) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, message := range l.messages {
		if strings.Contains(message, text) {
			n++
		}
	}
	return n
}

func (l *keptLog) describe(reasons []report.HealthReason) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Errorf("health: %v; log: %q", reasons, l.messages)
}
