package patch

import (
	"fmt"
	"strconv"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// An Error reports a patch that is invalid or does not fit the document.
type Error struct {
	Path    string // of the edit, such as players[2][...]
	Problem string
}

func (e *Error) Error() string {
	if e.Path == "" {
		return "invalid patch: " + e.Problem
	}
	return fmt.Sprintf("invalid patch at %s: %s", e.Path, e.Problem)
}

func errorf(format string, args ...any) *Error { return &Error{Problem: fmt.Sprintf(format, args...)} }

// under prepends a step to the error's path, and returns e.
func (e *Error) under(step string) *Error {
	e.Path = step + e.Path
	return e
}

// atIndex is like under for the index of an element or a byte.
func (e *Error) atIndex(index int) *Error { return e.under(fmt.Sprintf("[%d]", index)) }

// Apply applies patch to doc, and returns the resulting document in newly allocated memory.
// codec.Scan must have accepted doc. Apply validates patch itself, so patch may be any bytes.
func Apply(doc, patch []byte) ([]byte, error) { return Outline{}.Apply(doc, patch) }

// Apply is like the function Apply. It is faster if o and patch are the results of DiffOutlined for
// doc.
func (o Outline) Apply(doc, patch []byte) ([]byte, error) {
	if o.doc != &doc[0] {
		o = Outline{}
	}
	if err := codec.Scan(patch, codec.Limits{}); err != nil {
		return nil, &Error{Problem: err.Error()}
	}
	a := applier{outline: o, doc: doc, patch: patch, out: make([]byte, 0, len(doc)+len(patch)+16)}
	if _, err := a.edit(0, 0, len(doc)); err != nil {
		return nil, err
	}
	return a.out, nil
}

type applier struct {
	doc, patch, out []byte
	outline         Outline
}

// unknownEnd is passed in place of the index at which a value ends, when that index is not known
// yet. Finding it requires parsing the value. Where the end is known, as for the last value of the
// document, that work is saved.
const unknownEnd = -1

// skip returns the index after the n values that start at a.doc[i]. If the caller already knows
// that index, it passes it as end, and skip returns it without parsing. Otherwise end is
// unknownEnd.
func (a *applier) skip(i, n, end int) int {
	if end != unknownEnd {
		return end
	}
	if r, ok := a.outline.take(i); ok && r.values <= n {
		i, n = r.end, n-r.values
	}
	return codec.Skip(a.doc, i, n)
}

// operator returns the operator of the edit at patch[p] and the index of its operand. It returns ""
// if the edit is not an operator.
func (a *applier) operator(p int) (op string, operand int) {
	n, p, ok := codec.ReadMap(a.patch, p)
	if !ok || n == 0 {
		return "", 0
	}
	key, operand, _ := codec.ReadString(a.patch, p)
	for _, op := range [...]string{opSet, opDelete, opWrap, opUnwrap, opInsert, opRemove} {
		if string(key) == op && (n == 1 || op == opInsert) {
			return op, operand
		}
	}
	return "", 0
}

// replacement returns the new value if the edit at patch[p] replaces a value entirely. For any
// other edit it returns nil.
func (a *applier) replacement(p int) []byte {
	if op, operand := a.operator(p); op == opSet {
		p = operand
	} else if codec.ClassOf(a.patch[p]) == codec.Map {
		return nil
	}
	return a.patch[p:codec.Skip(a.patch, p, 1)]
}

// edit applies the edit at patch[p] to the value at doc[i:end], and appends the result to a.out.
// end may be unknownEnd. It returns the index in doc after the value.
func (a *applier) edit(i, p, end int) (int, *Error) {
	if v := a.replacement(p); v != nil {
		a.out = append(a.out, v...)
		return a.skip(i, 1, end), nil
	}
	switch op, operand := a.operator(p); op {
	case "":
	case opWrap, opUnwrap:
		return a.rewrap(op, i, operand, end)
	default:
		return 0, errorf("%s does not apply here: the operator is not valid at this place in a patch", op)
	}
	switch codec.ClassOf(a.doc[i]) {
	case codec.Map:
		return a.entries(i, p, end)
	case codec.Array:
		return a.elements(i, p, end)
	case codec.String, codec.Binary:
		return a.bytes(i, p)
	}
	return 0, errorf("the stored value has no parts to edit: it is not a map, array, string or binary value")
}

func (a *applier) rewrap(op string, i, p, end int) (int, *Error) {
	n, p, ok := codec.ReadArray(a.patch, p)
	_, value, wrapped := unwrap(a.doc, i)
	switch {
	case ok && op == opUnwrap && wrapped && n <= 1:
		i = value
	case ok && op == opWrap && !wrapped && (n == 1 || n == 2) && codec.ClassOf(a.patch[p]) == codec.Integer:
		id := a.patch[p:codec.Skip(a.patch, p, 1)]
		a.out = append(codec.AppendString(codec.AppendMap(a.out, 2), IDKey), id...)
		a.out = codec.AppendString(a.out, ValueKey)
		n, p = n-1, p+len(id)
	default:
		return 0, errorf("%s does not fit the stored value, or its operand is invalid", op)
	}
	if n == 1 {
		return a.edit(i, p, end)
	}
	end = a.skip(i, 1, end)
	a.out = append(a.out, a.doc[i:end]...)
	return end, nil
}

// keyStep returns the step of a path for the key at patch[p]. Only the keys of the root are known to
// name fields. Any other may be a value of the state; see [codec.AnyKey].
func (a *applier) keyStep(p int, inRoot bool) string {
	name, _, ok := codec.ReadString(a.patch, p)
	if !ok || !inRoot {
		return codec.AnyKey
	}
	quoted := strconv.Quote(string(name[:min(len(name), 60)]))
	return quoted[1 : len(quoted)-1]
}

// entries is like edit, for a map whose entries the patch changes.
func (a *applier) entries(i, p, end int) (int, *Error) {
	inRoot := i == 0
	left, body, _ := codec.ReadMap(a.doc, i)
	edits, p, _ := codec.ReadMap(a.patch, p)
	count, header := left, len(a.out)
	a.out = append(a.out, a.doc[i:body]...)
	headerEnd := len(a.out)
	i = body
	for previous := -1; edits > 0; edits, previous, p = edits-1, p, codec.Skip(a.patch, p, 2) {
		if _, ok := compareKeys(a.patch, p, a.patch, p); !ok {
			return 0, errorf("in the patch, a key is neither a string nor an integer")
		}
		if previous >= 0 {
			if order, ok := compareKeys(a.patch, previous, a.patch, p); !ok || order >= 0 {
				return 0, errorf("in the patch, the keys are not in ascending order").under(a.keyStep(p, inRoot))
			}
		}
		from, found := i, false
		for left > 0 {
			order, ok := compareKeys(a.doc, i, a.patch, p)
			if !ok {
				return 0, errorf("the stored map has keys of a different type than the patch").under(a.keyStep(p, inRoot))
			}
			found = order == 0
			if order >= 0 {
				break
			}
			if r, ok := a.outline.take(i); ok && r.values <= 2*left { // No edit lies within it.
				i, left = r.end, left-r.values/2
			} else {
				i, left = codec.Skip(a.doc, i, 2), left-1
			}
		}
		a.out = append(a.out, a.doc[from:i]...)
		edit := codec.Skip(a.patch, p, 1)
		op, _ := a.operator(edit)
		switch {
		case found && op == opDelete:
			count, left, i = count-1, left-1, codec.Skip(a.doc, i, 2)
		case found:
			a.out = append(a.out, a.patch[p:edit]...)
			var err *Error
			if i, err = a.edit(codec.Skip(a.doc, i, 1), edit, endOfLast(left, end)); err != nil {
				return 0, err.under(a.keyStep(p, inRoot))
			}
			left--
		default:
			v := a.replacement(edit)
			if v == nil {
				return 0, errorf("the stored map has no such entry").under(a.keyStep(p, inRoot))
			}
			a.out, count = append(append(a.out, a.patch[p:edit]...), v...), count+1
		}
	}
	end = a.skip(i, 2*left, end)
	var buf [5]byte
	a.out = append(setHeader(a.out, header, headerEnd, codec.AppendMap(buf[:0], count)), a.doc[i:end]...)
	return end, nil
}

// endOfLast returns the end of the next value in a map or array, if that is known without parsing.
// left is the number of values that remain, and end is where the container ends. The last value
// ends with its container; for any other value the result is unknownEnd.
func endOfLast(left, end int) int {
	if left == 1 {
		return end
	}
	return unknownEnd
}

// elements is like edit, for an array whose elements the patch changes.
func (a *applier) elements(i, p, end int) (int, *Error) {
	n, body, _ := codec.ReadArray(a.doc, i)
	edits, p, _ := codec.ReadMap(a.patch, p)
	count, header := n, len(a.out)
	a.out = append(a.out, a.doc[i:body]...)
	headerEnd := len(a.out)
	i = body
	done := 0 // elements before doc[i]
	for least := 0; edits > 0; edits, p = edits-1, codec.Skip(a.patch, p, 2) {
		index, edit, err := a.index(p, least, n)
		if err != nil {
			return 0, err
		}
		from := i
		i = a.skip(i, index-done, unknownEnd)
		a.out = append(a.out, a.doc[from:i]...)
		s, isSplice, err := a.splice(edit, codec.Array, n-index)
		switch {
		case err != nil:
		case isSplice:
			a.out = append(a.out, s.body...)
			i = codec.Skip(a.doc, i, s.remove)
			done = index + s.remove
			count = count + s.insert - s.remove
		case index == n:
			err = errorf("the stored array has %s, so the index is out of range", plural.Count(n, "element"))
		default:
			i, err = a.edit(i, edit, endOfLast(n-index, end))
			done = index + 1
		}
		if err != nil {
			return 0, err.atIndex(index)
		}
		least = max(done, index+1)
	}
	end = a.skip(i, n-done, end)
	var buf [5]byte
	a.out = append(setHeader(a.out, header, headerEnd, codec.AppendArray(buf[:0], count)), a.doc[i:end]...)
	return end, nil
}

// bytes is like edit, for a string or binary value in which the patch inserts or removes bytes.
func (a *applier) bytes(i, p int) (int, *Error) {
	class := codec.ClassOf(a.doc[i])
	old, end, _ := codec.ReadBytes(a.doc, i)
	edits, p, _ := codec.ReadMap(a.patch, p)
	result, done := make([]byte, 0, len(old)), 0
	for least := 0; edits > 0; edits, p = edits-1, codec.Skip(a.patch, p, 2) {
		index, edit, err := a.index(p, least, len(old))
		if err != nil {
			return 0, err
		}
		s, isSplice, err := a.splice(edit, class, len(old)-index)
		if err == nil && !isSplice {
			err = errorf("only %s and %s apply to bytes of a string or binary value", opInsert, opRemove)
		}
		if err != nil {
			return 0, err.atIndex(index)
		}
		result, done = append(append(result, old[done:index]...), s.body...), index+s.remove
		least = max(done, index+1)
	}
	a.out = appendLike(a.out, class, append(result, old[done:]...))
	return end, nil
}

// index reads the key at patch[p], which must be an integer in the range from least to most. It
// returns that integer, and the index in patch of the key's edit.
func (a *applier) index(p, least, most int) (index, edit int, err *Error) {
	n, edit, ok := codec.ReadInt(a.patch, p)
	if !ok || codec.ClassOf(a.patch[p]) != codec.Integer || n < int64(least) || n > int64(most) {
		return 0, 0, errorf("want an index from %d to %d", least, most).under(codec.AnyKey) // It may be the key of a map.
	}
	return int(n), edit, nil
}

// A splice is a parsed edit with the operators $remove and $insert. It removes array elements or
// bytes at one index, and inserts others there.
type splice struct {
	remove, insert int
	body           []byte // what is inserted, without its header
}

// splice parses the edit at patch[p]; ok is false if the edit is not a splice. class is the class
// of the value being edited. It is an error if the splice removes more elements than most.
func (a *applier) splice(p int, class codec.Class, most int) (s splice, ok bool, err *Error) {
	if op, _ := a.operator(p); op != opInsert && op != opRemove {
		return s, false, nil
	}
	n, p, _ := codec.ReadMap(a.patch, p)
	for ; n > 0; n-- {
		key, operand, _ := codec.ReadString(a.patch, p)
		p = codec.Skip(a.patch, p, 2)
		switch {
		case string(key) == opRemove:
			remove, _, ok := codec.ReadUint(a.patch, operand)
			if !ok || remove > uint64(most) {
				return s, true, errorf("%s must be a number from 0 to %d", opRemove, most)
			}
			s.remove = int(remove)
		case string(key) != opInsert || codec.ClassOf(a.patch[operand]) != class:
			return s, true, errorf("%s does not fit the stored value: the inserted data must have the same type", opInsert)
		case class == codec.Array:
			s.insert, operand, _ = codec.ReadArray(a.patch, operand)
			s.body = a.patch[operand:p]
		default:
			s.body, _, _ = codec.ReadBytes(a.patch, operand)
		}
	}
	return s, true, nil
}
