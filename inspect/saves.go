package inspect

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
)

const maxSummary = 300 // characters

// A save describes a patch of package keep, or a record that replaces a state.
type save struct {
	Because string `json:"because,omitempty"`
	Changes string `json:"changes,omitempty"`
}

// saves serves the saves among the "n" records of a machine that follow "after", by seq.
func (h *handler) saves(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	after, err := seqOf(q, "after")
	if err != nil {
		return err
	}
	n, err := limitOf(q, recordsPage, mostStates)
	if err != nil {
		return err
	}
	if q.Get("as") != "" {
		return wrongf("saves contain data that players may not see: omit the parameter as")
	}
	head, ok := h.head(ctx, q.Get("kind"), q.Get("id"))
	if !ok {
		return h.missing(ctx, q.Get("kind"), q.Get("id"))
	}
	history := display.NewReader(h.db).History(ctx, head.Kind, head.ID)
	defer history.Release()
	saves := map[uint64]save{}
	for rec, err := range h.db.Events(ctx, head.Kind, head.ID, savepoint.EventRange{After: after, To: after + uint64(n), InFile: true}) {
		if err == nil && history.IsSave(&rec.Meta) { // The timeline reports unreadable records.
			saves[rec.Seq] = save{rec.Because, summary(ctx, history, &rec)}
		}
	}
	return writeJSON(w, map[string]any{"saves": saves})
}

// summary returns what a save changed as one line, or "" if its states cannot be rebuilt.
func summary(ctx context.Context, history *display.History, rec *savepoint.AnyRecord) string {
	changes, _ := history.Changes(ctx, rec)
	return summarize(changes)
}

// summarize joins changes. If they are too long, the fields share the space.
func summarize(changes []display.Change) string {
	const least = 30 // characters for a change
	if text := display.Join(changes); utf8.RuneCountInString(text) <= maxSummary {
		return text
	}
	shown := display.Abridge(changes, 1)
	for i, c := range shown {
		shown[i].Line = shorten(c.Line, max(least, maxSummary/len(shown)-len("; …")))
	}
	if len(shown) < len(changes) {
		shown = append(shown, display.Change{Line: "…"})
	}
	return shorten(display.Join(shown), maxSummary)
}

func shorten(text string, most int) string {
	if short := fmt.Sprintf("%.*s", most, text); short != text {
		return short + "…"
	}
	return text
}

// summaries returns the summary of each of records, which are latest first, or "" if it is no save.
func summaries(ctx context.Context, texts *display.Reader, records []savepoint.AnyRecord) []string {
	byMachine := map[[2]string][]int{}
	for i, rec := range slices.Backward(records) {
		key := [2]string{rec.Kind, rec.ID}
		byMachine[key] = append(byMachine[key], i)
	}
	out := make([]string, len(records))
	for key, indexes := range byMachine {
		history := texts.History(ctx, key[0], key[1])
		for _, i := range indexes {
			if history.IsSave(&records[i].Meta) {
				out[i] = summary(ctx, history, &records[i])
			}
		}
		history.Release()
	}
	return out
}
