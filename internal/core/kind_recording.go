package core

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A Recording says which of the fields Recorded and Unrecorded a public Kind sets.
type Recording uint8

// The values of a Recording.
const (
	ChoseNeither Recording = iota
	ChoseRecorded
	ChoseUnrecorded
)

// ChooseRecording ends the errors of a kind that must set one of those fields.
const ChooseRecording = "set Kind.Recorded, or set Kind.Unrecorded if the game has a fixed tick or a large state that changes many times a second"

// chooseRecording sets k.Recording, and returns any reasons why the kind cannot be registered.
func (k *Kind) chooseRecording(spec *KindSpec) (problems []string) {
	switch {
	case spec.Recorded && spec.Unrecorded:
		return []string{"both Recorded and Unrecorded are set: remove one of them"}
	case spec.Recorded:
		k.Recording = ChoseRecorded
	case spec.Unrecorded:
		k.Recording = ChoseUnrecorded
	}
	return nil
}

// RecordsByDefault reports whether the kind has moves, and records them without having asked to.
func (k *Kind) RecordsByDefault() bool {
	return k.Recording == ChoseNeither && k.Recorded && len(k.Events) > 0
}

// DeclaresNormalized reports whether the public Kind sets Normalized.
func (k *Kind) DeclaresNormalized() bool { return k.normal.declared }

// checkTick rejects a move with the option Within if it would be recorded only by default. Such a
// move is probably a tick, and recording those floods the disk.
func (d *Draft) checkTick() error {
	if k := d.Machine.Kind; d.Options.Within > 0 && k.RecordsByDefault() {
		return fmt.Errorf("%w: the write has the option Within, and kind %q sets neither Recorded nor Unrecorded: %s",
			savepoint.ErrUnsupported, k.Name, ChooseRecording)
	}
	return nil
}
