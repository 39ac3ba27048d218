package codec

import (
	"encoding/binary"
	"math"
	"slices"
	"time"
)

// A cell is one step in encoding a struct: constant bytes, such as a field's name, and then a value.
// The fields of a nested struct are cells of the outer one, unless either may be omitted.
type cell struct {
	constant []byte
	padded   [32]byte // the same bytes, which can be copied without a call
	short    op       // that of plan if appendShort may be able to write the cell; otherwise opLibrary
	omit     bool     // omit the cell if its value is empty
	at       offset
	plan     *plan  // nil if there is no value
	depth    int    // number of structs around the value
	path     string // of the value, for errors
}

// layOut sets the cells of a struct. The plans of all types within it must be complete.
func (p *plan) layOut() {
	if p.op != opStruct {
		return
	}
	var constant []byte
	add := func(c cell) {
		c.constant = constant
		if fits := copy(c.padded[:], constant) == len(constant); fits && c.plan != nil && !c.omit {
			if op := c.plan.op; op == opInt || op == opText || op == opFloat32 || op == opTime || (op == opSlice && c.plan.elem.op == opInt) {
				c.short = op
			}
		}
		p.cells = append(p.cells, c)
		constant = nil
	}
	var addFields func(q *plan, outer cell)
	addFields = func(q *plan, outer cell) {
		p.height = max(p.height, outer.depth+1)
		constant = append(constant, q.head...)
		for _, f := range q.fields {
			if f.omit && constant != nil {
				add(cell{})
			}
			constant = append(constant, f.key...)
			c := cell{omit: f.omit, at: outer.at + f.at, plan: f.plan, depth: outer.depth + 1, path: outer.path + "." + f.name}
			if f.plan.op == opStruct && !c.omit && !f.plan.omits {
				addFields(f.plan, c)
			} else {
				add(c)
			}
		}
	}
	if addFields(p, cell{}); constant != nil {
		add(cell{})
	}
}

// structs is like elements, for structs. It leaves out the omitempty fields that are empty.
func (w *writer) structs(b []byte, p *plan, x slot, n int) (_ []byte, done int) {
	if w.depth+p.height > maxDepth && w.err == nil {
		w.err = errTooDeep
	}
	roomForLists := w.depth+p.height < maxDepth
	for ; done < n && w.err == nil; done++ {
		start, omitted := len(b), 0
		for i := 0; i < len(p.cells); i++ {
			if p.cells[i].short != opLibrary && roomForLists {
				limit := n
				if p.omits { // The header may have to be corrected.
					limit = done + 1
				}
				var size int
				size, done, i = appendShort(b, p, x, done, i, limit)
				if b = b[:size]; i == len(p.cells) {
					break
				}
			}
			x := x.element(done, p.size)
			c := &p.cells[i]
			if c.omit && c.plan.isEmpty(x.field(c.at)) {
				omitted++
				continue
			}
			if n := len(b); len(c.constant) <= len(c.padded) && cap(b)-n >= len(c.padded) {
				*(*[len(c.padded)]byte)(b[n:cap(b)]) = c.padded
				b = b[:n+len(c.constant)]
			} else {
				b = append(b, c.constant...)
			}
			if c.plan == nil {
				continue
			}
			w.depth += c.depth
			b = w.write(b, c.plan, x.field(c.at))
			if w.depth -= c.depth; w.err != nil {
				w.path = c.path + w.path
				return b, done
			}
		}
		if omitted > 0 {
			count := appendCount(make([]byte, 0, 8), len(p.fields)-omitted, 0x80)
			b = slices.Replace(b, start, start+len(p.head), count...)
		}
	}
	return b, done
}

// appendShort appends cells to b, starting with cell i of struct k in the array at x. It stops after
// the last cell of struct n-1, at a cell that is not short, or when b is almost full. It returns the
// new length of b, and where it has stopped.
//
// Most of a state is short names, small integers, coordinates and short strings. Because this loop
// calls no function, it keeps its variables in registers.
func appendShort(b []byte, p *plan, x slot, k, i, n int) (size, _, _ int) {
	const maxShort = 16 // bytes of a string, or of a list with its header
	memory, last := slotOfBytes(b), cap(b)-len(cell{}.padded)-1-maxShort
	x = x.element(k, p.size)
	for size = len(b); size <= last; {
		c := &p.cells[i]
		*at[[len(c.padded)]byte](memory.element(size, 1)) = c.padded
		next := size + len(c.constant)
		out, y := at[[1 + maxShort]byte](memory.element(next, 1)), x.field(c.at)
		switch c.short {
		case opInt:
			switch n := uint(*at[int](y)); {
			case n < 0x80:
				out[0] = byte(n)
				size = next + 1
			case n < 1<<8:
				out[0], out[1] = 0xcc, byte(n)
				size = next + 2
			case n < 1<<16:
				out[0], out[1], out[2] = 0xcd, byte(n>>8), byte(n)
				size = next + 3
			default:
				return size, k, i
			}
		case opText:
			text := *at[string](y)
			switch n := len(text); { // It takes two moves, which may overlap.
			case n > maxShort:
				return size, k, i
			case n >= 8:
				from := y.elements()
				*(*[8]byte)(out[1:]) = *at[[8]byte](from)
				*at[[8]byte](memory.element(next+n-7, 1)) = *at[[8]byte](from.element(n-8, 1))
			case n >= 4:
				from := y.elements()
				*(*[4]byte)(out[1:]) = *at[[4]byte](from)
				*at[[4]byte](memory.element(next+n-3, 1)) = *at[[4]byte](from.element(n-4, 1))
			case n > 0:
				out[1], out[1+n/2], out[n] = text[0], text[n/2], text[n-1]
			}
			out[0] = 0xa0 | byte(len(text))
			size = next + 1 + len(text)
		case opFloat32:
			out[0] = 0xca
			binary.BigEndian.PutUint32(out[1:], math.Float32bits(*at[float32](y)))
			size = next + 5
		case opTime:
			t := at[time.Time](y)
			sec, nsec := uint64(t.Unix()), uint64(t.Nanosecond())
			if sec>>34 != 0 || nsec == 0 {
				return size, k, i
			}
			out[0], out[1] = 0xd7, 0xff
			binary.BigEndian.PutUint64(out[2:], nsec<<34|sec)
			size = next + 10
		case opSlice:
			list, all := *at[[]int](y), 0
			if len(list) >= maxShort {
				return size, k, i
			}
			for j, n := range list {
				out[1+j] = byte(n)
				all |= n
			}
			if uint(all) >= 0x80 {
				return size, k, i
			}
			if out[0] = 0x90 | byte(len(list)); list == nil {
				out[0] = 0xc0
			}
			size = next + 1 + len(list)
		default:
			return size, k, i
		}
		if i++; i == len(p.cells) {
			if k == n-1 {
				break
			}
			k, i, x = k+1, 0, x.element(1, p.size)
		}
	}
	return size, k, i
}
