// Package jsonerr diagnoses invalid JSON.
//
// The offsets and texts of the syntax errors of encoding/json change between versions of Go, and
// Decoder.Token reports the end of the input as such an error. This package relies only on
// Decoder.Decode to distinguish invalid input from incomplete input.
package jsonerr

import (
	"bytes"
	"encoding/json"
	"errors"
	"sort"
)

// Space contains the characters that JSON treats as white space.
const Space = " \t\r\n"

// Syntax returns the syntax error in the first JSON value of text. It returns nil if the value is
// valid or merely incomplete.
func Syntax(text []byte) error {
	err := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage))
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		return err
	}
	return nil
}

// Index returns the index of the first byte that prevents text from being a single JSON value. If
// text is valid or merely incomplete, it returns the length of text without trailing white space.
func Index(text []byte) int {
	dec := json.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(new(json.RawMessage))
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		return sort.Search(len(text), func(i int) bool { return Syntax(text[:i+1]) != nil })
	}
	if err == nil {
		rest := bytes.TrimLeft(text[dec.InputOffset():], Space)
		if len(rest) > 0 {
			return len(text) - len(rest)
		}
	}
	return len(bytes.TrimRight(text, Space))
}

// Line returns the number of the line that contains [Index], starting at 1.
func Line(text []byte) int {
	return 1 + bytes.Count(text[:Index(text)], []byte("\n"))
}
