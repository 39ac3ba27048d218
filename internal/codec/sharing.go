package codec

import (
	"reflect"
	"strings"
)

// A SharingCheck finds pointers and maps that a value reaches by two different paths. Encoding and
// decoding the value would turn such shared memory into two separate copies. A Settler also reports
// other differences that encoding would cause; a SharingCheck ignores them.
type SharingCheck struct{ settler *Settler }

// SharingCheckOf returns the check for values of type t, or nil if such values need no check, for
// example because they contain no pointers, maps or interfaces.
func SharingCheckOf(t reflect.Type) *SharingCheck {
	refers := func(t reflect.Type) bool {
		return t.Kind() == reflect.Pointer || t.Kind() == reflect.Map || t.Kind() == reflect.Interface
	}
	if KeepSettled[t] || DocumentsOnly[t] || trusted(t) || !reaches(t, false, map[reflect.Type]bool{}, refers) {
		return nil
	}
	if s := SettlerOf(t); s != nil {
		return &SharingCheck{s}
	}
	return nil
}

// Check returns an error if the value that v points to reaches the same pointer or map by two
// paths. The error names both paths.
func (c *SharingCheck) Check(v any) error {
	err := c.settler.Check(v)
	if err == nil {
		return nil
	}
	for _, sign := range []string{" is the same pointer as ", " is the same map as ", " points into "} {
		if strings.Contains(err.Error(), sign) {
			return err
		}
	}
	return nil
}
