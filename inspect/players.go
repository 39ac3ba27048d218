package inspect

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/liap-tui/savepoint/internal/carry"
	"github.com/liap-tui/savepoint/view"
)

// A View lets the page show the games of one kind as their players see them. [ViewOf] makes one.
type View struct {
	kind    string
	viewers func(state any) map[string]string
	see     carry.See
}

// ViewOf returns the View for [Options.Views] that shows what v shows to players, as encoding/json writes it. viewers returns who can be chosen at a state:
// for each name in the page's list, the viewer that v knows the player as. It must not change the state, and runs in several goroutines at once.
//
// A View hides nothing: whoever may open the page can still choose the whole state.
func ViewOf[S, V any](v *view.View[S, V], viewers func(state *S) map[string]string) View {
	kind, see := carry.View(v)
	return View{
		kind:    kind,
		viewers: func(state any) map[string]string { return viewers(state.(*S)) },
		see:     see,
	}
}

func byKind(views []View) map[string]View {
	all := map[string]View{}
	for _, v := range views {
		if _, twice := all[v.kind]; twice {
			panic(fmt.Sprintf("inspect: Options.Views has two views of kind %q: pass one", v.kind))
		}
		all[v.kind] = v
	}
	return all
}

// show adds the viewers to a state. If name is one of them, it replaces the state with their view.
func (v View) show(st *state, stored *carry.Stored, name string) (err error) {
	defer func() {
		if p := recover(); p != nil && name != "" { // the whole state can be shown without the list
			err = fmt.Errorf("the view of %.60q panics: %v", name, p)
		}
	}()
	var viewers map[string]string
	if v.viewers != nil && stored.Typed != nil {
		viewers = v.viewers(stored.Typed)
	}
	if st.viewers = slices.Sorted(maps.Keys(viewers)); name == "" {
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
		return fmt.Errorf("the view of %.60q: %w", name, err)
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

// withNumbers gives decoded JSON the numbers of a document, so that it can be compared as one.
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
