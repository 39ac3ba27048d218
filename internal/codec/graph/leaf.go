package graph

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file stores the values that have no parts: numbers, times and atomics.

func loadInt(a address, size uintptr) int64 {
	switch size {
	case 8:
		return *at[int64](a)
	case 4:
		return int64(*at[int32](a))
	case 2:
		return int64(*at[int16](a))
	}
	return int64(*at[int8](a))
}

func loadUint(a address, size uintptr) uint64 {
	return uint64(loadInt(a, size)) & (1<<(8*size) - 1)
}

func loadFloat(a address, size uintptr) float64 {
	if size == 4 {
		return float64(*at[float32](a))
	}
	return *at[float64](a)
}

// storeBits writes n to the integer of size bytes at a, truncating n if necessary.
func storeBits(a address, size uintptr, n uint64) {
	switch size {
	case 8:
		*at[uint64](a) = n
	case 4:
		*at[uint32](a) = uint32(n)
	case 2:
		*at[uint16](a) = uint16(n)
	default:
		*at[uint8](a) = uint8(n)
	}
}

// atomicShapes maps the names of the atomic types to the types of their values.
var atomicShapes = map[string]string{"Bool": "bool", "Int32": "int32", "Int64": "int64", "Uint32": "uint32", "Uint64": "uint64"}

func appendAtomic(b []byte, p *plan, a address) []byte {
	switch v := a.pointer(p.typ).Interface().(type) {
	case *atomic.Bool:
		return codec.AppendBool(b, v.Load())
	case *atomic.Int32:
		return codec.AppendInt(b, int64(v.Load()))
	case *atomic.Int64:
		return codec.AppendInt(b, v.Load())
	case *atomic.Uint32:
		return codec.AppendUint(b, uint64(v.Load()))
	}
	return codec.AppendUint(b, at[atomic.Uint64](a).Load())
}

func readAtomic(b []byte, p *plan, a address) error {
	switch v := a.pointer(p.typ).Interface().(type) {
	case *atomic.Bool:
		return readInto(b, v.Store)
	case *atomic.Int32:
		return readInto(b, v.Store)
	case *atomic.Int64:
		return readInto(b, v.Store)
	case *atomic.Uint32:
		return readInto(b, v.Store)
	}
	return readInto(b, at[atomic.Uint64](a).Store)
}

func readInto[T any](b []byte, store func(T)) error {
	var v T
	err := codec.Unmarshal(b, &v)
	store(v)
	return err
}

// The RFC 3339 layouts for stored times. The second is for zone offsets that include seconds, which
// occur only in historical dates.
const (
	timeLayout        = "2006-01-02T15:04:05.999999999Z07:00"
	timeLayoutSeconds = timeLayout + ":00"
)

// appendTime appends a time. A UTC time is encoded as in package codec. Any other time becomes text
// that includes its zone, in the form of RFC 9557: "2030-05-01T12:00:00+02:00[Europe/Berlin]". The
// name of a fixed zone is prefixed with "=".
func appendTime(b []byte, t time.Time) ([]byte, error) {
	if t.Location() == time.UTC {
		return codec.AppendTime(b, t), nil
	}
	abbreviation, offset := t.Zone()
	if year := t.Year(); year < 0 || year > 9999 || max(offset, -offset) >= 24*3600 || (-60 < offset && offset < 0) {
		return nil, errors.New("is a time outside the years 0 to 9999, or with an offset that RFC 3339 cannot express: convert it to UTC")
	}
	layout := timeLayout
	if offset%60 != 0 {
		layout = timeLayoutSeconds
	}
	var buf [80]byte
	text, zone := append(t.AppendFormat(buf[:0], layout), '['), t.Location().String()
	if zone == abbreviation {
		if start, end := t.ZoneBounds(); start.IsZero() && end.IsZero() {
			text = append(text, '=')
		}
	}
	return codec.AppendString(b, string(append(append(text, zone...), ']'))), nil
}

// parseTime parses the text that appendTime produces. A zone that this host does not know, or that
// has a different offset here, becomes a fixed zone.
func parseTime(text string) (time.Time, error) {
	instant, zone, _ := strings.Cut(strings.TrimSuffix(text, "]"), "[")
	t, err := time.Parse(timeLayout, instant)
	if err != nil {
		if t, err = time.Parse(timeLayoutSeconds, instant); err != nil {
			return t, fmt.Errorf("%.60q is not a time", text)
		}
	}
	_, offset := t.Zone()
	if name, fixed := strings.CutPrefix(zone, "="); fixed {
		return t.In(time.FixedZone(name, offset)), nil
	}
	if zone == "Local" {
		return t.Local(), nil
	}
	if loc := location(zone); loc != nil {
		if _, there := t.In(loc).Zone(); there == offset {
			return t.In(loc), nil
		}
	}
	return t.In(time.FixedZone(zone, offset)), nil
}

var locations sync.Map // *time.Location by name

func location(name string) *time.Location {
	if loc, ok := locations.Load(name); ok {
		return loc.(*time.Location)
	}
	loc, err := time.LoadLocation(name)
	if err != nil || loc == time.UTC {
		return nil
	}
	locations.Store(name, loc)
	return loc
}
