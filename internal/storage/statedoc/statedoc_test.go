package statedoc

import (
	"reflect"
	"slices"
	"testing"

	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// notReplayed lists the fields of a record that cannot affect the Apply of an event.
var notReplayed = []string{"Delta", "RecordedShape", "KeyActor", "Revision", "RevisionName", "Report", "State", "Salt", "Postponed", "Separate", "Newer", "Assigned", "Transaction"}

// The document of a StateTail keeps every field that a replay needs.
func TestEncodeTail_KeepsFields(t *testing.T) {
	want := record.Envelope{Time: 1e15, Version: 1 << 32, Name: "move", From: "a", To: "b", Actor: "ann", Origin: 1,
		Reason: record.Saved, Because: "why", Key: "k", KeySum: 7, Cause: "c", Correlation: "r", Tags: []string{"t"}, Mark: 2,
		Error: "e", Seed: []byte("0123456789abcdef"), Joint: true, Unwalked: true, Payload: []byte{0x01}}
	doc, err := Document((&record.StateTail{Version: 1 << 32, State: []byte{0x80}, Records: [][]byte{want.Append(nil)}}).Append(nil))
	require.NoError(t, err)
	b, err := EncodeTail(doc)
	require.NoError(t, err)
	var tail record.StateTail
	var got record.Envelope
	require.NoError(t, tail.Parse(b))
	require.NoError(t, got.Parse(tail.Records[0], nil))

	for field, value := range reflect.ValueOf(want).Fields() {
		if field.IsExported() && !slices.Contains(notReplayed, field.Name) {
			assert.False(t, value.IsZero(), "set %s in this test, or add it to notReplayed", field.Name)
			assert.Equal(t, value.Interface(), reflect.ValueOf(got).FieldByIndex(field.Index).Interface(), field.Name)
		}
	}
}
