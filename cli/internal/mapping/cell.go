package mapping

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
)

// This file reads the numbers, booleans and identifiers that tables store as text.

// A cell is the text of one field in a CSV file. Unlike a JSON string, it may stand for text, a
// number or a boolean, depending on how the mapping uses it.
type cell string

// A nullCell is a cell that stands for no value, such as an empty one or NULL.
type nullCell struct{}

// numberStyle describes how a file writes numbers.
type numberStyle struct {
	decimal  string // "." or ",", or "" if the mapping does not specify it
	regional bool   // the CSV separator suggests a locale in which "." groups thousands
}

var (
	plainNumber     = regexp.MustCompile(`^[+-]?([0-9]+|[0-9]*\.[0-9]+)([eE][+-]?[0-9]+)?$`)
	thousandsGroups = regexp.MustCompile(`^[+-]?[1-9][0-9]{0,2}([.,' \x{A0}\x{202F}][0-9]{3})+$`)
	groupMark       = regexp.MustCompile(`[^0-9+-]`)
	ambiguousNumber = regexp.MustCompile(`^[+-]?[1-9][0-9]{0,2}[.,][0-9]{3}$`)
	scientific      = regexp.MustCompile(`^-?[0-9](?:[.,]([0-9]+))?[eE]\+([0-9]+)$`)
	// codeLike matches text that parses as a number but is more likely an identifier, such as 007,
	// +4930123 or 4E07.
	codeLike = regexp.MustCompile(`^(\+|-?0[0-9]|[0-9]+[eE][0-9])`)
	// floatedInteger matches an integer that was formatted as a floating-point number, such as
	// 12.0.
	floatedInteger = regexp.MustCompile(`^-?(0|[1-9][0-9]*)\.0$`)
)

var errNotNumber = errors.New("is not a number")

const decimalHelp = `set "decimal" to "," or "." in the mapping file`

// plain rewrites a number with "." as its decimal mark and without thousands separators. For
// example, 1.234,5 becomes 1234.5.
func (s numberStyle) plain(text string) (string, error) {
	mark := s.decimal
	if mark == "" {
		if ambiguousNumber.MatchString(text) && (s.regional || strings.Contains(text, ",")) {
			return "", errors.New("is ambiguous, because its comma or point may be a decimal mark or a thousands separator: " + decimalHelp)
		}
		mark = "."
		if strings.Count(text, ".") > 1 || (strings.Count(text, ",") == 1 && strings.Index(text, ",") > strings.Index(text, ".")) {
			mark = ","
		}
	}
	number, fraction, hasFraction := strings.Cut(text, mark)
	if thousandsGroups.MatchString(number) {
		number = groupMark.ReplaceAllString(number, "")
	} else if strings.Contains(number, ".") {
		return "", errNotNumber
	}
	if hasFraction {
		number += "." + fraction
	}
	if !plainNumber.MatchString(number) {
		return "", errNotNumber
	}
	return number, nil
}

// number parses text as an int64, a uint64 or a float64.
func (s numberStyle) number(text string) (any, error) {
	text, err := s.plain(strings.TrimSpace(text))
	if err != nil {
		return nil, err
	}
	n, err := jsonl.ParseNumber(text)
	if err != nil {
		return nil, errors.New("is too large")
	}
	return n, nil
}

// integer parses text as an int64 or a uint64. It accepts 12.0, but rejects a rounded number such
// as 1.23457E+11.
func (s numberStyle) integer(text string) (any, error) {
	text, err := s.plain(strings.TrimSpace(text))
	if err != nil {
		return nil, err
	}
	if isRounded(text) {
		return nil, errRounded
	}
	if digits, fraction, ok := strings.Cut(text, "."); ok && strings.Trim(fraction, "0") == "" && digits != "" {
		text = digits
	}
	n, err := numberStyle{decimal: "."}.number(text)
	if f, ok := n.(float64); ok {
		if !jsonl.IsExactInteger(f) {
			return nil, errors.New("is not an integer")
		}
		return int64(f), nil
	}
	return n, err
}

var errRounded = errors.New("has lost digits, as long numbers do in a spreadsheet: export the column as text")

// isRounded reports whether text is a large number in scientific notation that omits some of its
// integer digits, such as 1.23457E+11.
func isRounded(text string) bool {
	part := scientific.FindStringSubmatch(text)
	if part == nil {
		return false
	}
	exponent, _ := strconv.Atoi(part[2]) // the largest int if out of range
	return exponent >= 6 && exponent > len(part[1])
}

// boolOf parses a boolean as spreadsheets, PostgreSQL and SQLite write it, such as "TRUE", "t" or
// "1".
func boolOf(text string) (any, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "yes", "1", "wahr", "vrai", "verdadero", "vero", "verdadeiro", "waar":
		return true, nil
	case "false", "f", "no", "0", "falsch", "faux", "falso", "onwaar":
		return false, nil
	}
	return nil, errors.New("is not a boolean: use true or false, t or f, yes or no, 1 or 0")
}

// infer guesses the type of a cell. It returns a number or a boolean if the text looks like one,
// and otherwise the text itself. It fails for a number that is ambiguous or has lost digits.
func (s numberStyle) infer(c cell) (any, error) {
	text := strings.TrimSpace(string(c))
	if strings.EqualFold(text, "true") || strings.EqualFold(text, "false") {
		return boolOf(text)
	}
	plain, err := s.plain(text)
	switch {
	case errors.Is(err, errNotNumber) || codeLike.MatchString(text):
		return string(c), nil
	case err != nil:
		return nil, err
	case isRounded(plain):
		return nil, fmt.Errorf(`%w, or list it as "number" in "types"`, errRounded)
	case plain != text && s.decimal == "":
		return nil, errors.New("may be a number or text: " + decimalHelp + `, or list the field as "text" in "types"`)
	}
	if n, err := jsonl.ParseNumber(plain); err == nil {
		return n, nil
	}
	return string(c), nil // too long for a number
}

// textOf formats a value from the input as text.
func textOf(v any) string {
	if c, ok := v.(cell); ok {
		return string(c)
	}
	return jsonl.FormatValue(v)
}

// identifierOf formats a value from the input for use in an ID, an actor or a seq. It rejects
// numbers that have been rounded, because two games might then get the same ID.
func identifierOf(v any) (string, error) {
	text := textOf(v)
	switch v := v.(type) {
	case jsonl.Exponential:
		if isRounded(v.Text) {
			return "", errRounded
		}
		return identifierOf(v.Value)
	case float64:
		if math.Abs(v) >= 1<<53 {
			return "", errors.New("is too large for a floating-point number to be exact: export it as text or as an integer")
		}
	case cell:
		text = strings.TrimSpace(text)
		if floatedInteger.MatchString(text) {
			return strings.TrimSuffix(text, ".0"), nil
		}
	}
	if isRounded(text) {
		return "", errRounded
	}
	return text, nil
}

var noNumber = regexp.MustCompile(`^` + jsonl.NoNumber + `$`)

// nullHelp returns the remedy for a value such as NaN or NA, and "" for any other.
func (r *row) nullHelp(v any) string {
	text := strings.TrimSpace(textOf(v))
	if v == nil || !noNumber.MatchString(text) {
		return ""
	}
	if _, ok := v.(cell); !ok { // The mapping's "null" applies only to CSV cells.
		return "if it means no value, write null instead"
	}
	var list strings.Builder
	enc := json.NewEncoder(&list)
	enc.SetEscapeHTML(false)                           // for <NA>
	_ = enc.Encode(append(slices.Clone(r.Null), text)) // cannot fail for strings
	return fmt.Sprintf(`if %s means no value, set "null": %s in the mapping file`, text, strings.TrimSpace(list.String()))
}
