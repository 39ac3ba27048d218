package codec

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Messages describes an adapted type whose fields are identified by numbers, such as a protobuf
// message. The first element is the type itself, and the others are the messages that it can
// contain. [Shape] records only the name of such a type, so Messages is stored next to it, as JSON.
type Messages []Message

// A Message describes one message type.
type Message struct {
	Name   string                 `json:"name"`
	Fields map[int32]MessageField `json:"fields,omitempty"`
	// Reserved reports whether the type declares that it no longer uses a number. It may be nil.
	Reserved func(number int32) bool `json:"-"`
}

// A MessageField describes one field of a message.
type MessageField struct {
	Name string `json:"name"`
	// Holds is the Name of the message that is the field's value, element or map value, if any.
	Holds string `json:"holds,omitempty"`
}

// MessagesOf returns the description of t, or nil if t is not a message.
func MessagesOf(t reflect.Type) Messages {
	if a := AdapterOf(t); a != nil && a.Messages != nil {
		return a.Messages(t)
	}
	return nil
}

// MessagesIn describes the messages that a value of type t can refer to directly. The keys are the
// names of their Go types.
func MessagesIn(t reflect.Type) map[string]Messages {
	all := map[string]Messages{}
	for _, t := range adaptedIn(t) {
		if m := MessagesOf(t); m != nil {
			all[fullName(t)] = m
		}
	}
	return all
}

// MessagePath returns the path of a message's field for [Decoder.Drop], such as "(game.Card)#3". It
// is the same wherever the message occurs, and does not change when the field is renamed.
func MessagePath(message string, number int32) string {
	return fmt.Sprintf("(%s)#%d", message, number)
}

// IsMessagePath reports whether path is a result of MessagePath.
func IsMessagePath(path string) bool {
	return strings.HasPrefix(path, "(") && strings.HasSuffix(strings.TrimRight(path, "0123456789"), ")#")
}

// A LostMessageField is a field that stored messages may contain, but that their type lacks.
type LostMessageField struct {
	Path string // see MessagePath
	Name string // as it was declared
}

// Problem describes what is wrong and how to fix it.
func (f LostMessageField) Problem() string {
	return fmt.Sprintf("stored messages may have the field %s, %s, which the .proto file does not declare: declare it (it can be deprecated), or list %q in Kind.Without if it may be lost",
		f.Name, f.Path, f.Path)
}

// Lost returns the fields of stored, an earlier description of the same type, that m lacks. Nested
// messages are matched by the fields that hold them, so they may have been renamed. A reserved
// number is not reported: that field was removed on purpose, and decoding fails if it has a value.
func (m Messages) Lost(stored Messages) (lost []LostMessageField) {
	seen := map[[2]int]bool{}
	var compare func(old, now int)
	compare = func(old, now int) {
		if old < 0 || now < 0 || seen[[2]int{old, now}] {
			return
		}
		seen[[2]int{old, now}] = true
		a, b := stored[old], m[now]
		for _, number := range slices.Sorted(maps.Keys(a.Fields)) {
			if f, kept := b.Fields[number]; kept {
				compare(stored.Index(a.Fields[number].Holds), m.Index(f.Holds))
			} else if b.Reserved == nil || !b.Reserved(number) {
				lost = append(lost, LostMessageField{MessagePath(b.Name, number), a.Fields[number].Name})
			}
		}
	}
	if len(stored) > 0 && len(m) > 0 {
		compare(0, 0)
	}
	return lost
}

// Index returns the index of the named message, or -1.
func (m Messages) Index(name string) int {
	return slices.IndexFunc(m, func(m Message) bool { return m.Name == name })
}
