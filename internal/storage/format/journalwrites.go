package format

import "errors"

var ErrWritesEnd = errors.New("the callback stopped the iteration over the group's writes")

// EachWrite calls fn for each write of a group. If fn returns false, it stops and returns
// ErrWritesEnd.
func EachWrite(payload []byte, fn func(w *StepWrite) bool) error {
	var w StepWrite
	return EachEncodedWrite(payload, func(b []byte) error {
		if err := w.Parse(b); err != nil {
			return err
		}
		if !fn(&w) {
			return ErrWritesEnd
		}
		return nil
	})
}

// EachEncodedWrite calls fn for each write of a group, until fn returns an error.
func EachEncodedWrite(payload []byte, fn func(write []byte) error) error {
	var head GroupHeader
	rest, err := head.Cut(payload)
	if err != nil {
		return err
	}
	for len(rest) > 0 {
		var writes int
		if writes, rest, err = CutStepLen(rest); err != nil {
			return err
		}
		for range writes {
			var b []byte
			if b, rest, err = CutWrite(rest); err != nil {
				return err
			}
			if err := fn(b); err != nil {
				return err
			}
		}
	}
	return nil
}
