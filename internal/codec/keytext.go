package codec

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A keyPlan converts the keys of a map to strings and back. This is needed because the keys of a
// document can only be strings or integers.
//
// A key with MarshalText is stored as its text. A key with MarshalBinary, or a byte array, is
// stored as its bytes in lower-case hexadecimal. Any other key is stored as JSON without white
// space. In that JSON, a struct is an object with its fields sorted by name, and values of the
// types above are JSON strings.
type keyPlan struct {
	form   keyForm
	typ    reflect.Type
	elem   *keyPlan   // of an array
	fields []keyField // of a struct, sorted by name
	exact  bool       // every value is decoded as it was, so keys need no check
}

type keyField struct {
	name, alias string
	index       []int
	plan        *keyPlan
}

type keyForm uint8

const (
	keyMarshaled keyForm = iota // MarshalText
	keyBinary
	keyBytes
	keyString
	keyBool
	keyInt
	keyUint
	keyFloat
	keyArray
	keyStruct
)

// isPlainKey reports whether keys of type t are stored as they are: as strings or integers.
func isPlainKey(t reflect.Type) bool {
	op := simple[t.Kind()]
	return (op == opText || (op >= opInt && op <= opUint64)) && !encodesItself(t) && decodedBy(t) == byShape
}

// keyPlanOf returns the plan for map keys of type t. It returns nil if such keys need no conversion
// (see isPlainKey), or if they cannot be stored.
func keyPlanOf(t reflect.Type) *keyPlan {
	if isPlainKey(t) {
		return nil
	}
	return keyPartOf(t)
}

// keyPartOf returns the plan for a key or a part of one, or nil if t cannot be in a key.
func keyPartOf(t reflect.Type) *keyPlan {
	k := &keyPlan{typ: t}
	op := simple[t.Kind()]
	switch kind := t.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface || AdapterOf(t) != nil:
		return nil
	case hasMethods(t, byText):
		k.form = keyMarshaled
	case hasMethods(t, byBinary):
		k.form = keyBinary
	case encodesItself(t) || decodedBy(t) != byShape:
		return nil
	case op == opText:
		k.form = keyString
	case op == opBool:
		k.form, k.exact = keyBool, true
	case op >= opInt && op <= opInt64:
		k.form, k.exact = keyInt, true
	case op >= opUint && op <= opUint64:
		k.form, k.exact = keyUint, true
	case op == opFloat32 || op == opFloat64:
		k.form = keyFloat
	case kind == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		k.form, k.exact = keyBytes, true
	case kind == reflect.Array:
		k.elem = keyPartOf(t.Elem())
		if k.elem == nil {
			return nil
		}
		k.form, k.exact = keyArray, k.elem.exact
	case kind == reflect.Struct:
		return k.structure()
	default:
		return nil
	}
	return k
}

// hasMethods reports whether a pointer to t has both the encoding and the decoding method that m
// stands for.
func hasMethods(t reflect.Type, m method) bool {
	ptr := reflect.PointerTo(t)
	return ptr.Implements(encodings[m].encode) && ptr.Implements(encodings[m].decode)
}

func (k *keyPlan) structure() *keyPlan {
	tags := []string{"msgpack"}
	l := layoutOf(k.typ, tags)
	if len(l.dropped)+len(l.hollow)+len(l.clashes)+len(l.selfish)+len(l.pointers)+len(l.crash) > 0 {
		return nil
	}
	k.form, k.exact = keyStruct, len(lostFields(k.typ, tags)) == 0
	for _, f := range l.fields {
		part := keyPartOf(f.typ)
		if part == nil {
			return nil
		}
		k.exact = k.exact && part.exact
		k.fields = append(k.fields, keyField{f.name, f.alias(), f.at, part})
	}
	slices.SortFunc(k.fields, func(a, b keyField) int { return strings.Compare(a.name, b.name) })
	return k
}

// encode appends the text of the key v, which is addressable. It fails unless the text decodes to
// an equal key, so no two keys can have the same text. spare must be a second addressable value of
// the same type, which encode overwrites for that check.
func (k *keyPlan) encode(b []byte, v, spare reflect.Value) ([]byte, error) {
	start := len(b)
	b, err := k.append(b, v, false)
	if err != nil {
		return b, fmt.Errorf("the key cannot be stored: %w", err)
	}
	if k.exact {
		return b, nil
	}
	spare.SetZero()
	text := string(b[start:])
	if err := k.decode(text, spare); err != nil {
		return b, fmt.Errorf("the key is stored as a text that cannot be loaded (%w): use a different key, or a key type whose methods accept it", err)
	}
	if !v.Equal(spare) {
		return b, errors.New("the key is stored as a text that is loaded as a different key: " +
			"use a key type that encodes each key as a different text, and convert times in keys with Time.UTC")
	}
	return b, nil
}

// append appends the text of the key v to b. nested means that v is inside an array or a struct,
// where strings are written as quoted JSON strings.
func (k *keyPlan) append(b []byte, v reflect.Value, nested bool) (_ []byte, err error) {
	switch k.form {
	case keyBool:
		return strconv.AppendBool(b, v.Bool()), nil
	case keyInt:
		return strconv.AppendInt(b, v.Int(), 10), nil
	case keyUint:
		return strconv.AppendUint(b, v.Uint(), 10), nil
	case keyFloat:
		f := v.Float()
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return b, errors.New("use only finite numbers in keys")
		}
		return strconv.AppendFloat(b, f, 'g', -1, 64), nil
	case keyArray:
		b = append(b, '[')
		for i := 0; i < v.Len() && err == nil; i++ {
			if i > 0 {
				b = append(b, ',')
			}
			b, err = k.elem.append(b, v.Index(i), true)
		}
		return append(b, ']'), err
	case keyStruct:
		b = append(b, '{')
		for i := 0; i < len(k.fields) && err == nil; i++ {
			if i > 0 {
				b = append(b, ',')
			}
			f := &k.fields[i]
			b, err = f.plan.append(append(appendQuoted(b, f.name), ':'), v.FieldByIndex(f.index), true)
		}
		return append(b, '}'), err
	}
	text, err := k.text(v)
	switch {
	case err != nil:
		return b, fmt.Errorf("%w: use a different key", err)
	case !nested:
		return append(b, text...), nil
	case !utf8.ValidString(text):
		return b, errors.New("use only valid UTF-8 in the strings of a key, for example with strings.ToValidUTF8")
	}
	return appendQuoted(b, text), nil
}

// text returns the text of a value whose form is keyMarshaled, keyBinary, keyBytes or keyString.
func (k *keyPlan) text(v reflect.Value) (string, error) {
	switch k.form {
	case keyMarshaled:
		b, err := v.Addr().Interface().(textMarshaler).MarshalText()
		return string(b), err
	case keyBinary:
		b, err := v.Addr().Interface().(binaryMarshaler).MarshalBinary()
		return hex.EncodeToString(b), err
	case keyBytes:
		return hex.EncodeToString(v.Bytes()), nil
	}
	return v.String(), nil
}

// appendQuoted appends s as a JSON string. The escapes are part of the stored format, so they must
// not depend on the version of encoding/json.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// decode sets v, which is addressable and zero, to the key with the given text. It accepts what a
// migration may write: white space, fields in any order, and missing fields or trailing elements.
func (k *keyPlan) decode(text string, v reflect.Value) (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = panicError(x)
		}
	}()
	if k.form <= keyString {
		return k.setText(text, v)
	}
	in := keyParser{text}
	if err := in.value(k, v); err != nil {
		return err
	}
	in.skipSpace()
	if in.rest != "" {
		return in.expected("the end of the key")
	}
	return nil
}

// setText sets v from text. It is the inverse of keyPlan.text.
func (k *keyPlan) setText(text string, v reflect.Value) error {
	switch k.form {
	case keyMarshaled:
		return v.Addr().Interface().(textUnmarshaler).UnmarshalText([]byte(text))
	case keyString:
		v.SetString(text)
		return nil
	}
	b, err := hex.DecodeString(text)
	switch {
	case err != nil:
		return err
	case k.form == keyBinary:
		return v.Addr().Interface().(binaryUnmarshaler).UnmarshalBinary(b)
	case len(b) > v.Len():
		return fmt.Errorf("%d bytes do not fit in type %v", len(b), k.typ)
	}
	copy(v.Bytes(), b)
	return nil
}

// A keyParser reads the JSON form of a map key. The depth of its recursion is bounded by the key's
// type, so a deeply nested input cannot overflow the stack.
type keyParser struct{ rest string }

func (in *keyParser) value(k *keyPlan, v reflect.Value) error {
	switch k.form {
	case keyArray:
		return in.sequence("[", "]", func(i int) error {
			if i >= v.Len() {
				return fmt.Errorf("the key has more elements than fit in type %v", k.typ)
			}
			return in.value(k.elem, v.Index(i))
		})
	case keyStruct:
		return in.structure(k, v)
	case keyBool, keyInt, keyUint, keyFloat:
		return in.scalar(k, v)
	}
	text, err := in.quoted()
	if err != nil {
		return err
	}
	return k.setText(text, v)
}

func (in *keyParser) structure(k *keyPlan, v reflect.Value) error {
	seen := make([]int, 0, 8)
	return in.sequence("{", "}", func(int) error {
		name, err := in.quoted()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(k.fields, func(f keyField) bool { return f.name == name || (f.alias == name && name != "") })
		switch {
		case i < 0:
			return fmt.Errorf("%v has no field %.40q", k.typ, name)
		case slices.Contains(seen, i):
			return fmt.Errorf("the field %.40q occurs twice", name)
		case !in.take(":"):
			return in.expected(":")
		}
		seen = append(seen, i)
		return in.value(k.fields[i].plan, v.FieldByIndex(k.fields[i].index))
	})
}

// sequence calls item for each of the comma-separated items between open and end.
func (in *keyParser) sequence(open, end string, item func(i int) error) error {
	if !in.take(open) {
		return in.expected(open)
	}
	for i := 0; !in.take(end); i++ {
		if i > 0 && !in.take(",") {
			return in.expected("a comma or " + end)
		}
		if err := item(i); err != nil {
			return err
		}
	}
	return nil
}

func (in *keyParser) scalar(k *keyPlan, v reflect.Value) error {
	in.skipSpace()
	word := in.rest
	if n := strings.IndexAny(word, ",]} \t\r\n"); n >= 0 {
		word = word[:n]
	}
	in.rest = in.rest[len(word):]
	var ok bool
	switch k.form {
	case keyBool:
		v.SetBool(word == "true")
		ok = word == "true" || word == "false"
	case keyInt:
		n, err := strconv.ParseInt(word, 10, k.typ.Bits())
		v.SetInt(n)
		ok = err == nil
	case keyUint:
		n, err := strconv.ParseUint(word, 10, k.typ.Bits())
		v.SetUint(n)
		ok = err == nil
	case keyFloat:
		f, err := strconv.ParseFloat(word, 64)
		v.SetFloat(f)
		ok = err == nil && v.Float() == f && !math.IsInf(f, 0)
	}
	if !ok {
		return fmt.Errorf("a part of the key does not fit %v", k.typ)
	}
	return nil
}

func (in *keyParser) quoted() (string, error) {
	in.skipSpace()
	if !strings.HasPrefix(in.rest, `"`) {
		return "", in.expected("a string")
	}
	escaped := false
	for i := 1; i < len(in.rest); i++ {
		switch in.rest[i] {
		case '\\':
			escaped = true
			i++
		case '"':
			literal := in.rest[:i+1]
			in.rest = in.rest[i+1:]
			if !utf8.ValidString(literal) {
				return "", errors.New("a string is not valid UTF-8")
			}
			if !escaped {
				return literal[1:i], nil
			}
			var text string
			err := json.Unmarshal([]byte(literal), &text)
			return text, err
		}
	}
	return "", errors.New("a string is not terminated")
}

func (in *keyParser) skipSpace() { in.rest = strings.TrimLeft(in.rest, " \t\r\n") }

// take consumes token if it is next.
func (in *keyParser) take(token string) (ok bool) {
	in.skipSpace()
	in.rest, ok = strings.CutPrefix(in.rest, token)
	return ok
}

func (in *keyParser) expected(what string) error {
	return fmt.Errorf("expected %s in the key", what)
}
