package kindnote

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The fields of the protobuf messages in a state or an event are recorded as a Shape of their own,
// whose Event starts with record.MessagesShape.

// addMessages records the messages in t, the type of an event, or of the state if event is empty.
func (n *Note) addMessages(event string, t reflect.Type, version uint64) (changed bool) {
	if messages := codec.MessagesIn(t); len(messages) > 0 {
		text, _ := json.Marshal(messages) // It contains only strings and numbers.
		_, changed = n.addShape(record.MessagesShape+event, string(text), "", version)
	}
	return changed
}

// LostMessageFields is like LostFields for the fields of protobuf messages.
func (n *Note) LostMessageFields(reads Reads, without map[string]bool) (lost []codec.LostMessageField, err error) {
	seen := map[string]bool{}
	for _, s := range n.Shapes {
		event, ok := strings.CutPrefix(s.Event, record.MessagesShape)
		if !ok {
			continue
		}
		var stored map[string]codec.Messages
		if err := json.Unmarshal([]byte(s.Text), &stored); err != nil {
			return nil, fmt.Errorf("read the stored description of the kind's protobuf messages: %w", err)
		}
		for _, version := range s.Versions {
			_, t := reads(event, version)
			if t == nil {
				continue
			}
			current := codec.MessagesIn(t)
			for _, name := range slices.Sorted(maps.Keys(stored)) {
				for _, f := range current[name].Lost(stored[name]) {
					if !without[f.Path] && !seen[f.Path] {
						lost, seen[f.Path] = append(lost, f), true
					}
				}
			}
		}
	}
	return lost, nil
}
