package edit

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// This file interprets the values that are given for durations and times.

// isDuration reports whether the place holds a time.Duration as its nanoseconds.
func (e *editor) isDuration() bool {
	return e.place.typ == durationType && (e.Old == nil || e.Old[0] == codec.Nil || codec.ClassOf(e.Old[0]) == codec.Integer)
}

// isTime reports whether the place holds a time.
func (e *editor) isTime() bool {
	return e.place.typ == timeType || (e.place.typ == nil && isTime(decode(e.Old)))
}

// lacksUnit reports whether a number of nanoseconds was probably meant in another unit. Larger
// numbers are accepted, because that is how the commands print durations.
func lacksUnit(n int64) bool {
	return n != 0 && -int64(time.Millisecond) < n && n < int64(time.Millisecond)
}

// duration returns the stored form of the value that is given for a duration.
func (e *editor) duration() ([]byte, error) {
	switch v := e.given.(type) {
	case nil:
		return e.value, nil
	case int64:
		if lacksUnit(v) {
			return nil, fmt.Errorf("it is a duration, which needs a unit: write %ds for seconds, %[1]dms for milliseconds or %[1]dns for nanoseconds", v)
		}
		return e.value, nil
	case string:
		if d, err := time.ParseDuration(v); err == nil {
			return codec.AppendInt(nil, int64(d)), nil
		}
	}
	return nil, errors.New("it is a duration: write it with a unit from ns to h, as in 45s, 1.5s or 2h30m")
}

// checkUnits returns an error if a duration inside v, a value for the place at path, lacks a unit.
func (e *editor) checkUnits(path fieldpath.Path, v []byte, t reflect.Type) error {
	if v == nil || t == nil {
		return nil
	}
	d := newDocument(v, e.Graph, t)
	for name, c := range d.children(0) {
		typ := d.childType(place{typ: t}, name)
		inner := append(slices.Clip(path), fieldpath.Step{Name: name})
		if n, _, ok := codec.ReadInt(v, c.start); ok && typ == durationType && lacksUnit(n) {
			return fmt.Errorf("%s is a duration, and %d would mean nanoseconds: set it by itself, as in %s=%[2]ds, or pass -force", name, n, inner)
		}
		if class := d.class(c.start); class == codec.Map || class == codec.Array {
			if err := e.checkUnits(inner, d.value(c), typ); err != nil {
				return err
			}
		}
	}
	return nil
}

// zoned returns the stored form of the value that is given for a time of package keep. Unless the
// value names a zone, the time stays in the zone that it has. If that is UTC, it gets the value's
// offset.
func (e *editor) zoned() ([]byte, error) {
	text, _ := e.given.(string)
	t, zone, named := cutZone(text)
	was, _ := decode(e.Old).(string)
	before, oldZone, hadZone := cutZone(was)
	if named {
		if err := checkZone(t, zone, oldZone); err != nil && !e.force {
			return nil, err
		}
		return e.value, nil
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return e.value, nil
	}
	if _, offset := t.Zone(); !hadZone && offset == 0 {
		return codec.AppendTime(nil, t), nil
	}
	if !hadZone {
		return codec.AppendString(nil, withZone(t, "=")), nil
	}
	loc, err := time.LoadLocation(oldZone)
	if err != nil || oldZone == "" { // It is fixed, or this host does not know it.
		_, offset := before.Zone()
		loc = time.FixedZone("", offset)
	}
	return codec.AppendString(nil, withZone(t.In(loc), oldZone)), nil
}

// checkZone returns an error if a time would get a fixed offset instead of the zone that it names.
func checkZone(t time.Time, zone, oldZone string) error {
	if zone == "" || zone[0] == '=' {
		return nil
	}
	loc, err := time.LoadLocation(zone)
	if err != nil {
		if zone == oldZone {
			return nil
		}
		return fmt.Errorf("the time zone %q is unknown: use a name such as Europe/Berlin, or pass -force to store only the offset", zone)
	}
	_, given := t.Zone()
	if _, offset := t.In(loc).Zone(); offset != given {
		local := time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), loc)
		return fmt.Errorf("%s has another offset at that time: write %s, or pass -force to store only the offset", zone, withZone(local, zone))
	}
	return nil
}

// offsetLayouts are the layouts of a time before its zone. Some old offsets include seconds.
var offsetLayouts = [...]string{time.RFC3339Nano, time.RFC3339Nano + ":00"}

// cutZone parses a time with a zone in brackets, as package keep stores it.
func cutZone(text string) (t time.Time, zone string, ok bool) {
	if instant, zone, found := strings.Cut(text, "["); found {
		for _, layout := range offsetLayouts {
			if t, err := time.Parse(layout, instant); err == nil {
				return t, strings.TrimSuffix(zone, "]"), true
			}
		}
	}
	return t, "", false
}

// withZone is the inverse of cutZone.
func withZone(t time.Time, zone string) string {
	layout := offsetLayouts[0]
	if _, offset := t.Zone(); offset%60 != 0 {
		layout = offsetLayouts[1]
	}
	return t.Format(layout) + "[" + zone + "]"
}

// isTime reports whether v is a time as package keep stores it, with or without a zone.
func isTime(v any) bool {
	if s, ok := v.(string); ok {
		_, _, ok = cutZone(s)
		return ok
	}
	_, ok := v.(time.Time)
	return ok
}
