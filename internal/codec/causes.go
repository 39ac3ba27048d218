package codec

import (
	"fmt"
	"reflect"
	"runtime/debug"
	"strings"
	"sync"
)

// A cause is a reason why a type cannot be stored, with advice on how to fix the type.
//
// The advice must be possible to follow, and must do no harm. It never asks for a change in
// generated code or in another module. If it suggests exporting a field or tagging it "-", it also
// states the side effects. It gives the likeliest remedy first and at most one alternative;
// docs/STATES.md has the others.
type cause struct{ what, fix string }

const (
	useKeep = "store the state with package github.com/liap-tui/savepoint/keep"
	useTag  = "tag the field `msgpack:\"-\"`, which clears it after every event"

	moveOut = "hold them outside the state, for example in a map by machine ID, or " + useTag

	// unshare is the fix for a pointer or map that is reached twice, which includes cycles.
	unshare = "store an index or an ID in one of the two places, or " + useKeep + ", which preserves shared pointers and cycles"
	flatten = "store an index or an ID instead of a pointer that forms a cycle, or " + useKeep + ", which preserves cycles"
	shrink  = "split the data over several machines, or pack it into a []byte"

	useDocumentKeys = "use keys of one type"
)

var errTooDeep = fmt.Errorf("nested deeper than %d, or contains itself: %s", maxDepth, flatten)

var (
	unexportedField = cause{"unexported fields are not stored",
		useKeep + ", which stores them, or export the field with the tag `json:\"-\"` so that JSON sent to clients does not reveal it"}
	foreignType = cause{"a type from another module has parts that cannot be stored",
		"copy the data that you need into a type of your own, or, if it holds no game data, " + useTag}
	protobufMessage = cause{"protobuf messages need an adapter",
		`add import _ "github.com/liap-tui/savepoint/protobuf" to your application`}
	lock = cause{"locks cannot be stored",
		"remove the field (calls on one machine are serialized), or " + useKeep + ", which skips locks"}
	concurrentValue = cause{"atomic values and sync.Map cannot be stored",
		"use a plain value or map (calls on one machine are serialized)"}
	channelOrFunc = cause{"channels and functions cannot be stored", moveOut}
	connection    = cause{"connections, files and contexts cannot be stored", moveOut}
	timer         = cause{"timers cannot be stored",
		"store the deadline as a time.Time and set Kind.Timer, or " + useKeep + ", which skips timers"}
	randomSource = cause{"random number generators cannot be stored",
		"call Meta.Rand in Apply, which returns the same numbers on every replay, or store a rand.PCG from math/rand/v2"}
	linkedList = cause{"linked lists cannot be stored", "use a slice"}
	errorValue = cause{"an error cannot be stored unless its concrete type is registered",
		"store its message in a string, or call savepoint.RegisterType for your error types before Register"}
	noVariants = cause{"no registered type implements the interface",
		"call savepoint.RegisterType for each struct or other concrete type that it can hold, before Register"}
	renamedTime = cause{"a type defined as time.Time lacks the methods that store a time",
		"use time.Time, or add MarshalBinary and UnmarshalBinary methods"}
	complexNumber = cause{"complex numbers cannot be stored", "use a struct of two floats"}
	memoryAddress = cause{"memory addresses cannot be stored", "use an ordinary pointer, an index or a uint64"}

	pointerToPointer = cause{"a pointer to a nil pointer would be loaded as nil", "use a single pointer"}
	embeddedPointer  = cause{"an embedded pointer would be loaded as non-nil even if it was nil",
		"give the field a name, or " + useKeep}
	badEmbedding = cause{"only structs can be embedded under an unexported name or with the tag option inline",
		"remove the option, or give the field an exported name and the tag `json:\"-\"` so that JSON sent to clients does not reveal it"}
	sameStoredName = cause{"two fields are stored under the same name, so one would be lost",
		"give one of them a different name with the tag `msgpack:\"name\"`"}
	internOption = cause{"the tag option intern makes the decoder return wrong strings", "remove the option"}
	omittedAny   = cause{`with omitempty, a 0, false or "" in an any would be loaded as nil`, "remove omitempty"}
	badKey       = cause{"the map's keys cannot be stored",
		"use strings, numbers, bools, arrays or structs of these with exported fields, or a non-pointer type with MarshalText and UnmarshalText methods"}

	halfEncoded = cause{"encoding methods must come in matching pairs", "add the missing method"}
	promoted    = cause{"an encoding method of an embedded field would store only that field",
		"give the embedded field a name, or declare both encoding methods on the outer type"}
	severalValues = cause{"an encoding method must write exactly one value", "write an array: call EncodeArrayLen before the values"}
)

// knownCause returns specific advice for a well-known type that cannot be stored, or for a pointer,
// slice, array or map of one.
func knownCause(t reflect.Type) (why cause, ok bool) {
	for t.Name() == "" && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Array || t.Kind() == reflect.Map) {
		t = t.Elem()
	}
	switch pkg, name := t.PkgPath(), t.Name(); {
	case t.Kind() == reflect.Chan || t.Kind() == reflect.Func:
		return channelOrFunc, true
	case t == errorType:
		return errorValue, true
	case t.Kind() != reflect.Interface && (t.Kind() != reflect.Struct || encodesItself(t)):
		return why, false
	case isProtobufMessage(t):
		return protobufMessage, true
	case pkg == "sync/atomic" || (pkg == "sync" && name == "Map"):
		return concurrentValue, true
	case pkg == "sync":
		return lock, true
	case pkg == "math/rand" || pkg == "math/rand/v2" || pkg == "golang.org/x/exp/rand":
		return randomSource, true
	case pkg == "time" && (name == "Timer" || name == "Ticker"):
		return timer, true
	case pkg == "container/list" || pkg == "container/ring":
		return linkedList, true
	case pkg == "context" || pkg == "io" || (pkg == "os" && name == "File") ||
		(isForeign(pkg) && (strings.HasSuffix(name, "Conn") || strings.HasSuffix(name, "Listener"))):
		return connection, true
	}
	return why, false
}

// isProtobufMessage reports whether t is a generated message, and not just a struct that embeds
// one.
func isProtobufMessage(t reflect.Type) bool {
	if _, ok := reflect.PointerTo(t).MethodByName("ProtoReflect"); !ok || t.Kind() != reflect.Struct {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous {
			return false
		}
	}
	return true
}

var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Path
	}
	return ""
})

// isForeign reports whether a package is outside the program's main module. The result affects only
// the advice in a message, never whether a type is accepted.
func isForeign(pkg string) bool {
	pkg = strings.TrimSuffix(pkg, "_test")
	switch main := mainModule(); {
	case pkg == "" || pkg == "main" || pkg == "command-line-arguments":
		return false
	case main != "":
		return pkg != main && !strings.HasPrefix(pkg, main+"/")
	}
	// Without build information, only the standard library can be recognized.
	first, _, _ := strings.Cut(pkg, "/")
	return !strings.Contains(first, ".")
}
