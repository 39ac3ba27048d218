package record

import "fmt"

// MachineKey returns the key under which an engine stores a machine: the length of the kind, the
// kind, and the ID. The checksums of the machine's head and snapshots cover this key. Distinct
// pairs have distinct keys, and the machines of a kind sort together, ordered by ID.
func MachineKey(kind, id string) string {
	return string(append(append(append(make([]byte, 0, 1+len(kind)+len(id)), byte(len(kind))), kind...), id...))
}

// SplitMachineKey is the inverse of MachineKey.
func SplitMachineKey(key string) (kind, id string, ok bool) {
	if key == "" || len(key) < 1+int(key[0]) {
		return "", "", false
	}
	n := 1 + int(key[0])
	return key[1:n], key[n:], true
}

var originNames = [...]string{"", "user", "system", "timeout", "recovery", "admin"}

// OriginName returns the name of an envelope's Origin.
func OriginName(origin uint8) string {
	if int(origin) < len(originNames) {
		return originNames[origin]
	}
	return fmt.Sprintf("origin(%d)", origin)
}

// SplitVersion unpacks a version that is stored as one integer, as in Envelope.Version.
func SplitVersion(version uint64) (major, minor, patch uint16) {
	return uint16(version >> 32), uint16(version >> 16), uint16(version)
}
