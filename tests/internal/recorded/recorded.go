// Package recorded reads recorded games of Liap Tui, and computes their states without the library.
package recorded

import (
	"bufio"
	"bytes"
	"encoding/json"
	"maps"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// Line is a line of a file of recorded events.
type Line struct {
	Room    string         `json:"room_id"`
	Type    string         `json:"event_type"`
	Payload map[string]any `json:"payload"`
	Player  *string        `json:"player_id"`
	Time    json.Number    `json:"timestamp"`
}

// Acted is the event of a player's action as it was recorded.
type Acted struct {
	Player  string
	Type    string
	Payload map[string]any
}

func (a Acted) Apply(d *savepoint.Doc, m savepoint.Meta) error {
	if *d == nil {
		*d = savepoint.Doc{}
	}
	n, _ := (*d)["actions"].(int64)
	(*d)["actions"] = n + 1
	(*d)["last_action"] = map[string]any{"player": a.Player, "type": a.Type, "payload": a.Payload, "at": m.Time.UnixMicro()}
	return nil
}

// Kind returns the kind of a room.
func Kind(st savepoint.Strategy) savepoint.Kind[savepoint.Doc] {
	k := document.Kind("room")
	k.Unrecorded = true
	k.Events["acted"] = Acted{}
	k.Strategy = st
	if st == savepoint.SnapshotOnly {
		k.Snapshot.Keep = -1
	} else {
		k.Snapshot = savepoint.SnapshotPolicy{Events: 25, Keep: 5}
	}
	return k
}

// variable names the file of recorded games, which is not part of this repository.
const variable = "SAVEPOINT_RECORDED"

// Lines returns the lines of File if there is a file, and otherwise those of Example.
func Lines(t *testing.T) []Line {
	t.Helper()
	if os.Getenv(variable) == "" {
		return Example(t)
	}
	return File(t)
}

// File reads the file that SAVEPOINT_RECORDED names, and skips the test if the variable is unset.
// The quick tests use only its first lines; from a tenth of the full size on, all are used.
func File(t *testing.T) (lines []Line) {
	t.Helper()
	path := os.Getenv(variable)
	if path == "" {
		t.Skip("no recorded games: name a file in " + variable)
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	most := long.N(t, 400, 1<<20)
	scan := bufio.NewScanner(bytes.NewReader(b))
	scan.Buffer(nil, 64<<20)
	for scan.Scan() {
		if len(bytes.TrimSpace(scan.Bytes())) == 0 {
			continue
		}
		dec := json.NewDecoder(bytes.NewReader(scan.Bytes()))
		dec.UseNumber()
		var l Line
		require.NoError(t, dec.Decode(&l), "line %d", len(lines)+1)
		l.Payload, _ = numbers(l.Payload).(map[string]any)
		if lines = append(lines, l); len(lines) == most {
			break
		}
	}
	require.NoError(t, scan.Err())
	require.NotEmpty(t, lines)
	return lines
}

// numbers converts each json.Number in v to int64 if it is an integer, and otherwise to float64.
func numbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64()
		return f
	case map[string]any:
		for name := range v {
			v[name] = numbers(v[name])
		}
	case []any:
		for i := range v {
			v[i] = numbers(v[i])
		}
	}
	return v
}

func (l *Line) At() time.Time {
	f, _ := l.Time.Float64()
	sec, frac := math.Modf(f)
	return time.Unix(int64(sec), int64(frac*1e9)).UTC().Truncate(time.Microsecond)
}

func (l *Line) text(name string) string {
	s, _ := l.Payload[name].(string)
	return s
}

// without returns a copy of the payload without the named fields.
func (l *Line) without(names ...string) map[string]any {
	m := maps.Clone(l.Payload)
	for _, n := range names {
		delete(m, n)
	}
	return m
}

// Event returns the line as an event of Kind.
func (l *Line) Event() savepoint.Event[savepoint.Doc] {
	switch l.Type {
	case "phase_change":
		if to := l.text("new_phase"); to != "" {
			return document.Transition{Action: l.Type, To: to, Payload: l.text("old_phase"), Update: l.without("new_phase", "old_phase")}
		}
		return document.Transition{Action: l.Type, To: l.text("phase"), Update: l.without("phase")}
	case "phase_data_update":
		updates, _ := l.Payload["updates"].(map[string]any)
		return document.Update{Set: map[string]any{"phase_data": updates}, Reason: l.text("reason")}
	}
	a := Acted{Type: l.Type, Payload: l.Payload}
	if l.Player != nil {
		a.Player = *l.Player
	}
	return a
}

// applyTo applies the line to a document without the library.
func (l *Line) applyTo(doc map[string]any) {
	var set map[string]any
	switch l.Type {
	case "phase_change":
		set = l.without("new_phase", "old_phase", "phase")
		for _, name := range []string{"phase", "new_phase"} {
			if to := l.text(name); to != "" {
				set["phase"] = to
			}
		}
	case "phase_data_update":
		updates, _ := l.Payload["updates"].(map[string]any)
		set = map[string]any{"phase_data": updates}
		if updates == nil {
			set["phase_data"] = nil
		}
	default:
		n, _ := doc["actions"].(int64)
		player := ""
		if l.Player != nil {
			player = *l.Player
		}
		doc["actions"] = n + 1
		doc["last_action"] = map[string]any{"player": player, "type": l.Type, "payload": l.Payload, "at": l.At().UnixMicro()}
	}
	mergeIn(doc, set)
}

func mergeIn(doc, set map[string]any) {
	for name, v := range set {
		if sub, ok := v.(map[string]any); ok {
			if old, ok := doc[name].(map[string]any); ok {
				mergeIn(old, sub)
				continue
			}
		}
		doc[name] = deepCopy(v)
	}
}

// deepCopy returns a copy that shares no map and no slice with v.
func deepCopy(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if v == nil {
			return v
		}
		c := map[string]any{}
		for name, e := range v {
			c[name] = deepCopy(e)
		}
		return c
	case []any:
		c := make([]any, len(v))
		for i := range v {
			c[i] = deepCopy(v[i])
		}
		return c
	}
	return v
}

// Moment is the state of a room after one of its lines, as applyTo computes it.
type Moment struct {
	Seq  uint64
	Last bool // every later line has a later time
	At   time.Time
	Want any
}

// Moments computes the states of every room, and returns every tenth and the last one.
func Moments(t *testing.T, lines []Line) map[string][]Moment {
	t.Helper()
	docs, counts, totals := map[string]map[string]any{}, map[string]int{}, map[string]int{}
	times := map[string][]time.Time{}
	for i := range lines {
		totals[lines[i].Room]++
		times[lines[i].Room] = append(times[lines[i].Room], lines[i].At())
	}
	out := map[string][]Moment{}
	for i := range lines {
		l := &lines[i]
		if docs[l.Room] == nil {
			docs[l.Room] = map[string]any{}
		}
		l.applyTo(docs[l.Room])
		counts[l.Room]++
		if n := counts[l.Room]; n%10 == 0 || n == totals[l.Room] {
			want, err := codec.Normalize(docs[l.Room])
			require.NoError(t, err)
			later := times[l.Room][n:]
			last := !slices.ContainsFunc(later, func(u time.Time) bool { return !u.After(l.At()) })
			out[l.Room] = append(out[l.Room], Moment{uint64(n), last, l.At(), deepCopy(want)})
		}
	}
	return out
}

// AssertSame compares documents in their normal form.
func AssertSame(t *testing.T, want any, got savepoint.Doc, where string) {
	t.Helper()
	doc, err := codec.Normalize(map[string]any(got))
	require.NoError(t, err)
	if !codec.Equal(want, doc) {
		t.Errorf("%s: %v", where, codec.Diff(want, doc, 5))
	}
}
