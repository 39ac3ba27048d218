package cli

import (
	"flag"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// stateField is the field of savepoint.Replaced that holds the state.
const stateField = "State"

// defineClear defines the flag that names the fields to erase.
func (r *redaction) defineClear(f *flag.FlagSet) {
	f.Func("clear", "clear this `field`, such as Text or 'Players[2].Name'; may be repeated", func(path string) error {
		r.paths = append(r.paths, path)
		return nil
	})
}

// locate sets r.Fields to the keys under which rec stores the values at r.paths, and clears those
// values in rec. Servers take only such keys, and the same ones for all records. The remarks are
// lines for the operator to read before confirming.
func (r *redaction) locate(rec *savepoint.AnyRecord) (remarks string, err error) {
	for i, text := range r.paths {
		keys, remark, err := clearPath(rec, text)
		switch {
		case err != nil:
			return "", err
		case i == len(r.Fields):
			r.Fields = append(r.Fields, keys)
		case !slices.Equal(keys, r.Fields[i]):
			return "", fmt.Errorf("it stores %s in another place than the record listed before it: run redact for each of them by itself", text)
		}
		remarks += remark
	}
	return remarks, nil
}

// clearPath clears the value at a path in rec, and returns its keys. A path that consists of the
// record's own keys and dots comes first, whatever characters those keys contain.
func clearPath(rec *savepoint.AnyRecord, text string) (keys []string, remark string, err error) {
	var readings [][]string
	path, err := fieldpath.Parse(text)
	if err == nil {
		readings = readingsOf(rec, path)
	}
	if len(readings) > 1 {
		remark = fmt.Sprintf("    In %s, State is the entire state. For the state's own field State, write State.%s\n", text, path)
	}
	dotted := fieldpath.Dotted(text).Names()
	if repair.ClearField(rec.Event, dotted) {
		if rec.Name == record.Changed && len(readings) > 0 && !slices.Equal(readings[0], dotted) {
			remark = fmt.Sprintf("    %s is read as the record stores it, with the indexes from before the save. For those that \"log\" prints, use brackets\n", text)
		}
		return dotted, remark, nil
	}
	for _, keys := range readings {
		if repair.ClearField(rec.Event, keys) {
			return keys, remark, nil
		}
	}
	missing := fmt.Errorf("event %s has no field %s", rec.Name, text)
	switch {
	case err != nil:
		return nil, "", fmt.Errorf("%w: %w", missing, err)
	case rec.Name == record.Changed:
		return nil, "", fmt.Errorf(`%w: it holds only what one save changed, under the paths that "log" prints for it`, missing)
	}
	return nil, "", missing
}

// readingsOf returns the keys of the values in rec that path may mean. In a record with a full state,
// it may start at the record, which comes first, or at the state, as log prints it.
func readingsOf(rec *savepoint.AnyRecord, path fieldpath.Path) (readings [][]string) {
	add := func(doc any, path fieldpath.Path, above ...string) {
		if keys, ok := display.StoredKeys(doc, rec.Name == record.Changed, path); ok {
			readings = append(readings, append(above, keys...))
		}
	}
	if rec.Name != record.Replaced {
		add(rec.Event, path)
		return readings
	}
	event, _ := rec.Event.(map[string]any)
	if len(path) > 0 && path[0].Name == stateField {
		add(event[stateField], path[1:], stateField)
	}
	add(event[stateField], path, stateField)
	return readings
}
