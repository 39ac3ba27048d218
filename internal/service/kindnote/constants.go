package kindnote

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Constants are stored as numbers, so inserting one into an iota changes the meaning of stored
// values. If their type has a String method, the note records which name each number had.

// constantsShape is the Event of the Shape whose Text holds a list of numberings. That Shape has no
// versions, so no release compares its types with it.
const constantsShape = "_constants"

// A numbering describes the constants of one type in the data of one version.
type numbering struct {
	Type    string              `json:"type"`
	Version uint64              `json:"version"`
	In      map[string][]string `json:"in"`    // its paths, by the name of the event, or "" for the state
	Names   []string            `json:"names"` // by number; see hashOfName

	spelled []string // Names before hashing; nil in a stored numbering
}

// Constants describes the constants in the state and the events of a release.
type Constants struct{ all []numbering }

// NewConstants calls the String methods of a version's integer types. integers holds the result of
// [codec.Integers] for each event, and for the state under the empty name.
func NewConstants(version uint64, integers map[string]map[reflect.Type][]string) Constants {
	byType := map[reflect.Type]*numbering{}
	for event, types := range integers {
		for t, paths := range types {
			if byType[t] == nil {
				u := &numbering{Type: codec.StoredName(t), Version: version, In: map[string][]string{}, spelled: namesOf(t)}
				for _, name := range u.spelled {
					u.Names = append(u.Names, hashOfName(name))
				}
				byType[t] = u
			}
			byType[t].In[event] = paths
		}
	}
	var c Constants
	for _, u := range byType {
		if len(u.Names) > 0 {
			c.all = append(c.all, *u)
		}
	}
	return c
}

// successors returns the numberings by which the release interprets what old describes in an event,
// or in the state if event is empty. Those are the types at the same paths or, if the fields have
// been renamed, the type of the same name. There are none if a migration converts the data, nor for
// a newer version, whose data a rollback converts.
func (c Constants) successors(old *numbering, event string, reads Reads) []*numbering {
	name, t := reads(event, old.Version)
	var byPath, byName []*numbering
	for i := range c.all {
		now := &c.all[i]
		switch paths := now.In[name]; {
		case t == nil || paths == nil || old.Version > now.Version:
		case slices.ContainsFunc(paths, func(p string) bool { return slices.Contains(old.In[event], p) }):
			byPath = append(byPath, now)
		case now.Type == old.Type:
			byName = append(byName, now)
		}
	}
	if byPath != nil {
		return byPath
	}
	return byName
}

// MovedConstants returns a problem for each type in which a name has another number than in the
// stored data. If restarted is set, the code has not changed, so it compares only the types that
// take the place of another.
func (n *Note) MovedConstants(c Constants, reads Reads, restarted bool) (problems []string) {
	for _, old := range n.numberings() {
		for event := range old.In {
			for _, now := range c.successors(&old, event, reads) {
				if restarted && now.Type == old.Type {
					continue
				}
				if problem := now.moved(&old); problem != "" {
					problems = insertSorted(problems, problem)
				}
			}
		}
	}
	return problems
}

// moved describes the first name whose number differs from that in old, or returns "".
func (u *numbering) moved(old *numbering) string {
	for was, name := range old.Names {
		if is := slices.Index(u.Names, name); name != "" && is >= 0 && is != was {
			problem := fmt.Sprintf("the constant %q of %s is stored as %d, but is now %d, so stored values would change their meaning: "+
				"give the constants their former numbers, and add new ones at the end", u.spelled[is], u.Type, was, is)
			if was == len(old.Names)-1 && is == len(u.Names)-1 {
				problem += "; if it only counts the others, declare it as an int"
			}
			return problem
		}
	}
	return ""
}

// SetConstants records the constants of a release, in place of those that it takes over. It reports
// whether the note changed.
func (n *Note) SetConstants(c Constants, reads Reads) (changed bool) {
	all := slices.Clone(c.all)
	for _, old := range n.numberings() {
		maps.DeleteFunc(old.In, func(event string, _ []string) bool { return c.successors(&old, event, reads) != nil })
		if len(old.In) > 0 {
			all = append(all, old)
		}
	}
	if len(all) == 0 {
		return false
	}
	var texts []string
	for _, u := range all {
		text, _ := json.Marshal(u) // It contains only strings and numbers.
		texts = insertSorted(texts, string(text))
	}
	return n.setText(constantsShape, "["+strings.Join(texts, ",")+"]")
}

// numberings returns the stored numberings.
func (n *Note) numberings() (all []numbering) {
	for _, s := range n.Shapes {
		if s.Event == constantsShape && json.Unmarshal([]byte(s.Text), &all) != nil {
			return nil
		}
	}
	return all
}
