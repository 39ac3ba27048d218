// Package document provides a ready-made kind for machines whose state has no Go type of its own.
// The state is a [savepoint.Doc], and two events change it.
package document

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

func init() {
	codec.KeepSettled[reflect.TypeFor[Transition]()] = true
	codec.KeepSettled[reflect.TypeFor[Update]()] = true
	codec.DocumentsOnly[reflect.TypeFor[Transition]()] = true
	codec.DocumentsOnly[reflect.TypeFor[Update]()] = true
}

// Phase is the name of the Doc field that holds the machine's phase.
const Phase = "phase"

// Kind returns a kind whose state is a [savepoint.Doc], with the events "transition" ([Transition])
// and "update" ([Update]). Before you register the returned kind, you can change its fields, such
// as Strategy or Events.
func Kind(name string) savepoint.Kind[savepoint.Doc] {
	return savepoint.Kind[savepoint.Doc]{
		Name:   name,
		Events: savepoint.Events[savepoint.Doc]{record.DocumentTransition: Transition{}, record.DocumentUpdate: Update{}},
		New:    func() savepoint.Doc { return savepoint.Doc{} },
		Phase:  phase,
	}
}

// Transition is the event that changes the phase. The field To is the new phase. The field Update
// is merged into the Doc recursively, like the field Set of the [Update] event.
type Transition struct {
	Action  string
	From    string // the required current phase; empty means any
	To      string // empty means that the phase does not change
	Payload any
	Update  map[string]any
}

// Check rejects the transition if From is set and the machine is in a different phase.
func (t Transition) Check(d *savepoint.Doc, _ savepoint.Meta) error {
	if have := phase(d); t.From != "" && t.From != have {
		return errs.Concealed{Err: fmt.Errorf("transition %q starts from phase %q, but the machine is in phase %q", t.Action, t.From, have)}
	}
	return nil
}

// Label returns t.Action. A savepoint.Query can find transitions by this string, and package
// analysis counts transitions separately for each action.
func (t Transition) Label() string { return t.Action }

// Apply sets the phase and merges the update.
func (t Transition) Apply(d *savepoint.Doc, _ savepoint.Meta) error {
	if *d == nil {
		*d = savepoint.Doc{}
	}
	merge(*d, t.Update)
	if t.To != "" {
		(*d)[Phase] = t.To
	}
	return nil
}

// Update is the event that changes fields. It merges Set into the Doc recursively, and then deletes
// the fields listed in Remove.
type Update struct {
	Set    map[string]any
	Remove []string
	Reason string
}

// Apply merges Set and deletes the fields in Remove.
func (u Update) Apply(d *savepoint.Doc, _ savepoint.Meta) error {
	if *d == nil {
		*d = savepoint.Doc{}
	}
	merge(*d, u.Set)
	for _, name := range u.Remove {
		delete(*d, name)
	}
	return nil
}

// merge copies the entries of from into to. Maps with string keys are merged recursively, and other
// values are replaced.
func merge(to, from map[string]any) {
	for name, v := range from {
		old, isMap := to[name].(map[string]any)
		sub, both := v.(map[string]any)
		if isMap && both {
			merge(old, sub)
			continue
		}
		to[name] = v
	}
}

func phase(d *savepoint.Doc) string {
	p, _ := (*d)[Phase].(string)
	return p
}
