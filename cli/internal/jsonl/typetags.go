package jsonl

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// untag returns the value that a type tag stands for. For {"$time": "..."}, tag is "$time" and v
// is the string.
func untag(tag string, v any) (any, error) {
	text, _ := v.(string)
	fields, isMap := v.(map[string]any)
	switch {
	case tag == "$bytes":
		return base64.StdEncoding.DecodeString(text)
	case tag == "$text":
		b, err := base64.StdEncoding.DecodeString(text)
		return string(b), err
	case tag == "$time":
		return parseStamp(text)
	case tag == "$float":
		return strconv.ParseFloat(text, 64)
	case tag == "$map" && isMap:
		return fields, nil
	case tag == "$texts" && isMap:
		texts := make(map[string]any, len(fields))
		for name, e := range fields {
			key, err := base64.StdEncoding.DecodeString(name)
			if err != nil {
				return nil, err
			}
			texts[string(key)] = e
		}
		return texts, nil
	case tag == "$numbered" && isMap:
		return numbered(fields)
	}
	return nil, fmt.Errorf("unknown type tag %s: a JSON object whose only key starts with $ is read as a typed value, such as a $time; to keep it as an ordinary object, wrap it in {\"$map\": ...}", tag)
}

// numbered converts the keys of a map to integers.
func numbered(fields map[string]any) (any, error) {
	numbers, large := map[int64]any{}, map[uint64]any{}
	for name, v := range fields {
		if n, err := strconv.ParseInt(name, 10, 64); err == nil {
			numbers[n] = v
		}
		if n, err := strconv.ParseUint(name, 10, 64); err == nil {
			large[n] = v
		}
	}
	switch len(fields) {
	case len(numbers):
		return numbers, nil
	case len(large):
		return large, nil
	}
	return nil, errors.New("a $numbered object (a map with integer keys) has a key that is not an integer")
}

// parseStamp reads a time as export prints it. The year may have any number of digits, and a sign.
func parseStamp(text string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err == nil {
		return t.UTC(), nil
	}
	if end := strings.IndexByte(text[min(1, len(text)):], '-') + 1; end > 1 {
		if year, wrong := strconv.Atoi(text[:end]); wrong == nil && (year < 0 || year > 9999) {
			like := 2000 + (year%400+400)%400 // this year has the same calendar
			if t, err = time.Parse(time.RFC3339Nano, strconv.Itoa(like)+text[end:]); err == nil {
				return t.AddDate(year-like, 0, 0).UTC(), nil
			}
		}
	}
	return t, fmt.Errorf("invalid time %q: use a format such as 2026-12-21T08:30:00Z", text)
}
