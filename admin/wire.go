package admin

import (
	"context"
	"encoding/gob"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/advice"
	"github.com/liap-tui/savepoint/internal/carry"
	"github.com/liap-tui/savepoint/report"
)

// protocol is the version of what is sent. Server and client have to have the same one.
const protocol = 1

// request is what a client sends, once on each connection. Which fields count depends on the call.
type request struct {
	Protocol int
	Call     string
	Machine  string // or a prefix of keys, the name of a note, a kind, a path
	After    string // or an id
	Pos      uint64
	Limit    int
	Load     engine.LoadRange
	Query    engine.Query
	Moment   Moment
}

// Moment is a moment of a machine. The zero Moment is the newest one.
type Moment struct {
	Seq  uint64
	Time time.Time // if it is not zero it counts
	Set  bool      // Seq counts
}

// State is the state of a machine at a moment.
type State struct {
	Seq, Pos         uint64
	Phase, Version   string
	Created, Updated time.Time
	Encoded          []byte // the state, as the file has it
	Behind           uint64 // as savepoint.Head has it
	Head             []byte // the whole savepoint.Head, as JSON
}

// frame is what a server sends: any number of frames with items, heads or records, and a last one.
type frame struct {
	Items   []item
	Heads   []namedHead
	Records []record
	States  []State
	Changed bool // something was written

	Last  bool
	Value any // of the call
	Err   *remoteError
}

// The values that are lent, and errors, are sent as these.
type (
	item struct {
		engine.Item
		Damage *remoteError
	}
	namedHead struct {
		Machine string
		engine.Head
		Damage *remoteError
	}
	record struct {
		engine.Record
		Damage *remoteError
	}
)

// register makes the types of frame.Value known.
var register = sync.OnceFunc(func() {
	for _, v := range []any{
		engine.Head{}, engine.Limits{}, engine.Size{}, engine.History{}, engine.Usage{}, engine.CheckReport{}, engine.OpenReport{}, engine.BackupReport{},
		[]engine.Count{}, []engine.KeyUse{}, note{}, uint64(0), State{}, report.Verify{}, Status{},
	} {
		gob.Register(v)
	}
})

// note is the value of a note, which may be empty or missing.
type note struct {
	There bool
	Bytes []byte
}

// Status is how a server does.
type Status struct {
	Process int
	Stats   report.Stats // without Stopped
	Health  report.Health
}

// sentinels are the errors that a client can tell apart. Their order is part of the protocol.
var sentinels = []error{
	engine.ErrDamaged, engine.ErrChanged, engine.ErrTrimmed, engine.ErrCorrupt, engine.ErrNewer, engine.ErrUnsupported, engine.ErrDiskFull, engine.ErrReadOnly,
	engine.ErrStopped, engine.ErrClosed, engine.ErrUnavailable, fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, context.Canceled,
}

// known returns the sentinels, those of the root package, and those added after 0.2.0. The protocol
// sends indexes into this list, so new errors go at its very end. Older clients ignore them.
func known() []error {
	return slices.Concat(sentinels, carry.Errors, []error{advice.ErrSalvage, advice.ErrKeyStore})
}

// remoteError is an error of the server.
type remoteError struct {
	Text    string
	Is      []int  // indexes of known
	Machine string // of a damage
	Part    string
	Seq     uint64
}

// toRemote returns an error in the form in which it is sent.
func toRemote(err error) *remoteError {
	if err == nil {
		return nil
	}
	r := &remoteError{Text: err.Error()}
	for i, s := range known() {
		if errors.Is(err, s) {
			r.Is = append(r.Is, i)
		}
	}
	if d, ok := errors.AsType[*engine.Damage](err); ok {
		r.Machine, r.Part, r.Seq = d.Machine, d.Part, d.Seq
		if d.Why != nil {
			r.Text = d.Why.Error()
		}
	}
	return r
}

// local returns the error that was sent.
func (r *remoteError) local() error {
	if r == nil {
		return nil
	}
	if r.Part != "" {
		why := &remoteError{Text: r.Text}
		if errors.Is(r, advice.ErrSalvage) { // of all sentinels, the cause keeps only this one
			why.Is = []int{slices.Index(known(), advice.ErrSalvage)}
		}
		return &engine.Damage{Machine: r.Machine, Part: r.Part, Seq: r.Seq, Why: why}
	}
	return r
}

func (r *remoteError) Error() string { return r.Text }

// Unwrap returns the sentinels that the error matches.
func (r *remoteError) Unwrap() (all []error) {
	known := known()
	for _, i := range r.Is {
		if i >= 0 && i < len(known) {
			all = append(all, known[i])
		}
	}
	return all
}
