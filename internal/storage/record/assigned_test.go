package record_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

func TestEnvelope_Assigned(t *testing.T) {
	set := record.Envelope{Name: record.Replaced, Reason: record.Saved, Assigned: []string{"A", `B["c"]`}, Payload: []byte{0x80}}
	b := set.Append(nil)
	assert.Equal(t, "\x01\x17\x0a\x02\x01A\x06B[\"c\"]\x80", string(b[len(b)-14:]), "one field, with an odd number")

	var got record.Envelope
	require.NoError(t, got.Parse(b, nil))
	assert.Equal(t, set, got)

	set.Assigned = nil
	require.NoError(t, got.Parse(set.Append(nil), &got))
	assert.Nil(t, got.Assigned, "a reused envelope forgets the paths")
}
