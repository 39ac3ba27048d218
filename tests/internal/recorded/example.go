package recorded

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// Example returns games of the example in the form in which the original server recorded
// games.
func Example(t *testing.T) (lines []Line) {
	t.Helper()
	r := rand.New(rand.NewPCG(7, 7))
	g := game.New()
	start := time.Date(2026, 1, 1, 20, 0, 0, 0, time.UTC)
	for len(lines) < 150 {
		e := game.Next(&g, r)
		if e == nil {
			g = game.New()
			continue
		}
		before := g.Phase
		require.NoError(t, e.Apply(&g))
		line := Line{Room: fmt.Sprint("example-", len(lines)%2), Type: "action_processed", Payload: asDocument(t, e)}
		switch {
		case g.Phase != before:
			line.Type, line.Payload = "phase_change", map[string]any{"phase": g.Phase, "game": asDocument(t, g)}
		case len(lines)%3 == 0:
			line.Type, line.Payload = "phase_data_update", map[string]any{"updates": asDocument(t, e)}
		}
		at := start.Add(time.Duration(len(lines)) * time.Second)
		line.Time = json.Number(fmt.Sprint(at.Unix()))
		lines = append(lines, line)
	}
	return lines
}

// asDocument returns v as the document of its JSON.
func asDocument(t *testing.T, v any) map[string]any {
	t.Helper()
	b, err := json.Marshal(v)
	require.NoError(t, err)
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	out := map[string]any{}
	require.NoError(t, dec.Decode(&out))
	return numbers(out).(map[string]any)
}
