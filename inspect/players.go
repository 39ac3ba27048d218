package inspect

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/view"
)

// A View is an additional way to show games: as their players see them ([ViewOf]), or as a picture
// ([PictureOf]).
type View struct {
	// Set by ViewOf.
	kind    string
	viewers func(state any) map[string]string
	see     exchange.See

	// Set by PictureOf.
	state reflect.Type
	draw  func(state any) string
}

// ViewOf returns a View for [Options.Views] that lets the inspector show a game as one of its
// players sees it. v computes what a player sees, and the result is encoded with encoding/json.
//
// viewers returns the players that the inspector offers to choose from, for a given state. Each key
// of the map is a name to display, and its value is the string that identifies that player to v.
// viewers gets a private copy of the state, and may be called concurrently. If a move's actor (see
// savepoint.By) is one of the values for the game's last state, its page shows the name instead.
//
// A View is not access control: anyone who can open the inspector can still select the full state.
func ViewOf[S, V any](v *view.View[S, V], viewers func(state *S) map[string]string) View {
	of := exchange.ViewOf(v)
	return View{
		kind:    of.Kind(),
		viewers: func(state any) map[string]string { return viewers(&state.(*savepoint.State[S]).Value) },
		see:     of.See,
	}
}

func byKind(views []View) map[string]View {
	all := map[string]View{}
	for _, v := range views {
		if v.draw != nil {
			continue
		}
		if _, twice := all[v.kind]; twice {
			panic(fmt.Sprintf("inspect: Options.Views has two views of kind %q: pass one", v.kind))
		}
		all[v.kind] = v
	}
	return all
}

// show sets st.viewers to the names of the players whose views are available. If name is not empty,
// show also replaces the state in st with what that player sees, or fails if there is no such
// player.
func (v View) show(db *savepoint.DB, st *state, stored *exchange.Stored, name string) (err error) {
	defer func() {
		if p := recover(); p != nil && name != "" { // the full state can be shown without the list of viewers
			err = fmt.Errorf("computing the view of player %.60q panicked: %v", name, p)
		}
	}()
	var viewers map[string]string
	if v.viewers != nil && stored.Typed != nil {
		private, err := bridge.Of(db).Decode(v.kind, stored.State) // The next states are replayed on Typed.
		if err != nil {
			return err
		}
		viewers = v.viewers(private)
	}
	st.viewers = slices.Sorted(maps.Keys(viewers))
	if name == "" {
		return nil
	}
	viewer, ok := viewers[name]
	if !ok {
		return refusef(http.StatusNotFound, "%.60q has no view of move %d: choose another move or player", name, st.Seq)
	}
	seen, err := v.see(st.ID, stored.State, viewer)
	if err == nil {
		st.seen, err = json.Marshal(seen)
	}
	if err != nil {
		return fmt.Errorf("compute the view of player %.60q: %w", name, err)
	}
	if st.seen[0] != '{' {
		st.seen = fmt.Appendf(nil, `{"value":%s}`, st.seen)
	}
	d := json.NewDecoder(bytes.NewReader(st.seen))
	d.UseNumber()
	st.Value = nil
	if err := d.Decode(&st.Value); err != nil {
		return err
	}
	withNumbers(map[string]any(st.Value))
	st.text = st.Value
	return nil
}

// namesOf returns the names that a machine's latest state has for the given actors. It omits the
// other viewers, because the strings that identify them may be secret.
func (v View) namesOf(ctx context.Context, db *savepoint.DB, head *savepoint.Head, actors []string) (names map[string]string) {
	if v.viewers == nil {
		return nil
	}
	defer func() { _ = recover() }() // The actors can be shown without names.
	at := savepoint.Latest()
	if head.Deleted {
		at = savepoint.AtSeq(head.Seq - 1)
	}
	var latest exchange.Stored
	for _, err := range db.States(exchange.WithStored(ctx, &latest), v.kind, head.ID, at) {
		if err != nil {
			return nil
		}
		break
	}
	private, err := bridge.Of(db).Decode(v.kind, latest.State)
	if err != nil {
		return nil
	}
	names, viewers := map[string]string{}, v.viewers(private)
	for _, name := range slices.Sorted(maps.Keys(viewers)) {
		if actor := viewers[name]; actor != "" && slices.Contains(actors, actor) {
			names[actor] = name
		}
	}
	return names
}

// withNumbers converts the numbers in decoded JSON to the types that documents use, so that the
// value can be compared as a document.
func withNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		return numberOf(string(v))
	case []any:
		for i := range v {
			v[i] = withNumbers(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = withNumbers(v[k])
		}
	}
	return v
}
