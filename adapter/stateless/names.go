package stateless

import (
	"encoding"
	"fmt"
	"reflect"
)

// maxNumber is the largest constant that is tried when an integer state is looked up by name.
const maxNumber = 1<<16 - 1

// names converts between the states of one type and their names.
type names struct{ of reflect.Type }

// namesOf returns the converter for the type of state. It returns an error if values of that type
// have no names under which they can be stored.
func namesOf(state any) (names, error) {
	t := reflect.TypeOf(state)
	if t == nil {
		return names{}, fmt.Errorf("the initial state is nil: use a constant of your state type")
	}
	_, reads := reflect.New(t).Interface().(encoding.TextUnmarshaler)
	_, writes := state.(encoding.TextMarshaler)
	_, named := state.(fmt.Stringer)
	isInt := reflect.Int <= t.Kind() && t.Kind() <= reflect.Uint64
	switch {
	case t.Kind() == reflect.String, t.Kind() != reflect.Pointer && t.Comparable() && reads && writes, isInt && named:
		return names{t}, nil
	case isInt:
		return names{}, fmt.Errorf("states of type %v have no names to be stored under, and their numbers would change if you inserted a constant: "+
			"give the type a String method (go run golang.org/x/tools/cmd/stringer generates one)", t)
	}
	return names{}, fmt.Errorf("states of type %v have no names to be stored under: use a string type, or give the type MarshalText and UnmarshalText methods", t)
}

// name returns the name of a state, after checking that the name converts back to the same state.
func (n names) name(state any) (string, error) {
	if t := reflect.TypeOf(state); t != n.of {
		return "", fmt.Errorf("state %v has type %v, but the initial state has type %v: use one type for all states", state, t, n.of)
	}
	name, err := n.text(state)
	if err != nil {
		return "", fmt.Errorf("get the name of a state of type %v: %w", n.of, err)
	}
	back, err := n.state(name)
	if err != nil {
		return "", fmt.Errorf("state %v of type %v cannot be restored from its name: %w", state, n.of, err)
	}
	if back != state {
		return "", fmt.Errorf("two states of type %v are named %q: give each a unique name", n.of, name)
	}
	return name, nil
}

// text returns the string form of a state. A panic in the type's methods is returned as an error.
func (n names) text(state any) (name string, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	if n.of.Kind() == reflect.String {
		return reflect.ValueOf(state).String(), nil
	}
	if m, ok := state.(encoding.TextMarshaler); ok {
		b, err := m.MarshalText()
		return string(b), err
	}
	return state.(fmt.Stringer).String(), nil
}

// state returns the state with the given name.
func (n names) state(name string) (any, error) {
	v := reflect.New(n.of)
	if n.of.Kind() == reflect.String {
		v.Elem().SetString(name)
		return v.Elem().Interface(), nil
	}
	if u, ok := v.Interface().(encoding.TextUnmarshaler); ok {
		if err := u.UnmarshalText([]byte(name)); err != nil {
			return nil, fmt.Errorf("parse state %q as %v: %w", name, n.of, err)
		}
		return v.Elem().Interface(), nil
	}
	for i := range int64(maxNumber + 1) {
		number := reflect.ValueOf(i).Convert(n.of)
		if number.Convert(reflect.TypeFor[int64]()).Int() != i {
			break // i overflows the type
		}
		have, err := n.text(number.Interface())
		if err != nil {
			break // a String method that indexes a list panics past its end
		}
		if have == name {
			return number.Interface(), nil
		}
	}
	return nil, fmt.Errorf("no constant of type %v is named %q: if it was renamed, add a savepoint.Migration for the state", n.of, name)
}
