//go:build slow

package kinds_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type chipStack struct {
	Amount int
	Color  string
}

func (c chipStack) IsZero() bool { return c.Amount == 0 }

type wagers struct {
	Main, Side chipStack  `msgpack:",omitempty"`
	Last       *chipStack `msgpack:",omitempty"`
	List       []int      `msgpack:",omitempty"`
	At         time.Time  `msgpack:",omitempty"`
}

type wagered struct {
	Given wagers
	Color string
}

func (e wagered) Apply(w *wagers, _ savepoint.Meta) error { w.Main.Color = e.Color; return nil }

// errorRecorder collects the failures of a test.
type errorRecorder struct {
	testing.TB
	text string
}

func (r *errorRecorder) Errorf(format string, args ...any) { r.text += fmt.Sprintf(format, args...) }

// TestOmitEmpty checks that each field from which omitempty drops data is logged once, however late
// that happens, and fails Exercise.
func TestOmitEmpty(t *testing.T) {
	k, red := savepoint.Kind[wagers]{Name: "k", Events: savepoint.Events[wagers]{"wagered": wagered{}}, Unrecorded: true}, chipStack{Color: "red"}
	for name, c := range map[string]struct {
		event wagered
		saved wagers
		want  []string
	}{
		"event":    {event: wagered{Given: wagers{Main: red, Side: red}}, want: []string{"Given.Main in event k/wagered", "Given.Side in event"}},
		"Apply":    {event: wagered{Color: "red"}, want: []string{"wagers.Main in the state of k is not stored"}},
		"Save":     {saved: wagers{Last: new(chipStack)}, want: []string{"wagers.Last in the state"}},
		"harmless": {saved: wagers{Main: chipStack{1, "red"}, List: []int{}, At: time.Time{}.Local()}},
	} {
		t.Run(name, func(t *testing.T) {
			play := func(ctx context.Context, s *savepoint.Store[wagers], id string) error {
				dbtest.AppendAll[wagers](t, s, id, c.event, c.event)
				_, err := s.Save(ctx, id, c.saved)
				return err
			}
			log := warningsOf(t, savepoint.Memory, k, func(s *savepoint.Store[wagers]) {
				for range 300 {
					s.Go(t.Context(), "g", wagered{})
				}
				assert.NoError(t, play(t.Context(), s, "g"))
			})
			failures := &errorRecorder{TB: t}
			savepointtest.Exercise(failures, k, play)
			assert.Equal(t, len(c.want), strings.Count(log, "\n"), log)
			assert.Equal(t, c.want == nil, failures.text == "", failures.text)
			for _, text := range c.want {
				assert.Contains(t, log, text)
				assert.Contains(t, failures.text, text)
			}
		})
	}
}
