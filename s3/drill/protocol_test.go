//go:build unix

package drill

import (
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

// A request is a line of JSON on the game server's standard input. See gameServer.handle.
type request struct {
	Do    string
	Game  string
	Count int
	Pause time.Duration
}

// A message is a line of JSON on the game server's standard output. One field is set.
type message struct {
	Reply    *reply    `json:",omitempty"` // to Open, and then to each request
	Move     *move     `json:",omitempty"`
	Archived *archived `json:",omitempty"`
	// Stored means that, according to Stats, the backup contains everything acknowledged earlier.
	Stored time.Time `json:",omitzero"`
}

// A move is reported twice: before Append is called, and with Ended set after it has returned.
type move struct {
	Game         string
	Cards        []string // the state after the move
	Began, Ended time.Time
	Pos          uint64
	Err          *failure
}

// archived reports a retention pass.
type archived struct {
	Games int
	Ended time.Time
}

type reply struct {
	Err      *failure
	Games    map[string]gameView
	Status   *status
	Settings string        // as an application would log them
	Used     int64         // bytes in the file's used pages, without the journal
	Took     time.Duration // by the request
	CPU      time.Duration // by the process so far
}

// A gameView is a game as the server reads it.
type gameView struct {
	Cards   []string
	Records []string // the cards in the game's log; an archived game has none
	Err     *failure
}

type status struct {
	Health  string
	Reasons string
	Backup  report.ContinuousStats
	Metrics string
}

// A failure carries an error's text and identity from one process to another.
type failure struct {
	Text    string
	Matches []string
}

var sentinels = []error{
	savepoint.ErrLocked, savepoint.ErrStopped, savepoint.ErrUnavailable, savepoint.ErrNotFound,
	backup.ErrStale, backup.ErrBehind, keystore.ErrNoKey,
}

func failureOf(err error) *failure {
	if err == nil {
		return nil
	}
	f := &failure{Text: err.Error()}
	for _, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			f.Matches = append(f.Matches, sentinel.Error())
		}
	}
	return f
}

// err returns f as an error, which is nil if f is nil.
func (f *failure) err() error {
	if f == nil {
		return nil
	}
	return f
}

func (f *failure) Error() string { return f.Text }

func (f *failure) Is(target error) bool { return slices.Contains(f.Matches, target.Error()) }
