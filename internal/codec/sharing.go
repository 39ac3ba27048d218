package codec

import (
	"reflect"
	"strings"
)

// A SharingCheck finds pointers and maps that a value reaches in two ways, and that would come back
// as two copies. Unlike a Settler, it accepts everything else.
type SharingCheck struct{ settler *Settler }

// SharingCheckOf returns the check for values of type t, or nil if they cannot share anything.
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

// Check returns an error with both paths if what the pointer v points to shares a pointer or a map.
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
