package record

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func fullEnvelope() Envelope {
	return Envelope{Time: 1767268800123456, Version: 1 << 32, Name: "played", From: "turn", To: "scoring",
		Actor: "ann", Origin: 3, Reason: "why", Key: "k-1", KeySum: 0xfeedbeef, Cause: "c", Correlation: "r",
		Tags: []string{"a", "b"}, Revision: 7, RevisionName: "seven", Mark: 9, Error: "lost", Because: "a bet", Report: "{}", State: StateSum{Shape: 3, Sum: 1 << 60}, Payload: []byte{1, 2, 3}}
}

func TestEnvelope_RoundTrip(t *testing.T) {
	plain := Envelope{Time: -1, Name: "dealt", From: "turn", To: "turn", Payload: []byte{}}
	for _, e := range []Envelope{plain, fullEnvelope()} {
		b := e.Append([]byte("before"))
		var got Envelope
		require.NoError(t, got.Parse(b[len("before"):], nil))
		assert.Equal(t, e, got)
		assert.Equal(t, b[len("before"):], got.Append(nil), "one envelope has one encoding")
	}
}

func TestEnvelope_EachFieldAlone(t *testing.T) {
	for i, e := range []Envelope{{To: "x"}, {Actor: "x"}, {Origin: 1}, {Reason: "x"}, {Key: "x", KeySum: 1}, {Cause: "x"},
		{Correlation: "x"}, {Tags: []string{"x"}}, {Revision: 1}, {RevisionName: "x"}, {Mark: 1}, {Error: "x"},
		{Because: "x"}, {Report: "x"}, {State: StateSum{Shape: 1}}, {State: StateSum{Sum: 1}}, {Unwalked: true},
		{Joint: true}, {Joint: true, Transaction: Transaction{ID: 1 << 63, Machines: 1000, Span: 70000}}} {
		e.Payload = []byte("p")
		var got Envelope
		require.NoError(t, got.Parse(e.Append(nil), nil))
		assert.Equal(t, e, got, "case %d", i)
	}
}

func TestEnvelope_TransactionIsSmall(t *testing.T) {
	marked := Envelope{Joint: true}
	trade, tournament := marked, marked
	trade.Transaction = Transaction{ID: 1 << 63, Machines: 2, Span: 2}
	tournament.Transaction = Transaction{ID: 1 << 63, Machines: 1000, Span: 10000}
	assert.Len(t, trade.Append(nil), len(marked.Append(nil))+10)
	assert.Len(t, tournament.Append(nil), len(marked.Append(nil))+12)
}

func TestEnvelope_Format1(t *testing.T) {
	for _, c := range []struct{ stored, want Envelope }{
		{Envelope{Reason: Saved, Error: "why"}, Envelope{Reason: Saved, Because: "why"}},
		{Envelope{Reason: Restored, Cause: "why", Error: "{}"}, Envelope{Reason: Restored, Because: "why", Report: "{}"}},
		{Envelope{Mark: 1, Error: "lost"}, Envelope{Mark: 1, Error: "lost"}},
	} {
		var got Envelope
		require.NoError(t, got.Parse(c.stored.Append(nil), nil))
		got.Payload = nil
		assert.Equal(t, c.want, got)
	}
}

func TestEnvelope_Truncated(t *testing.T) {
	e := fullEnvelope()
	e.Payload = nil
	b := e.Append(nil)
	for n := range b {
		var got Envelope
		require.Error(t, got.Parse(b[:n], nil), "%d of %d bytes", n, len(b))
	}
}

func TestEnvelope_FromTheFuture(t *testing.T) {
	var got Envelope
	require.ErrorIs(t, got.Parse([]byte{0x80, 0x80, 0x04, 0, 0}, nil), ErrNewer)
}

// Later versions may add numbered fields. An unknown field may be ignored if its number is odd, but
// not if it is even.
func TestFields_FromTheFuture(t *testing.T) {
	envelope := func(number byte) []byte {
		return []byte{0x80, 0x80, 0x02, 0, 0, 1, 'e', 0, 1, number, 2, 'x', 'y', 'p'} // one field of two bytes, then the payload
	}
	var e Envelope
	require.NoError(t, e.Parse(envelope(3), nil))
	assert.Equal(t, "e", e.Name)
	assert.Equal(t, []byte("p"), e.Payload)
	require.ErrorIs(t, e.Parse(envelope(4), nil), ErrNewer)

	sealed := func(b []byte, number byte) []byte { // the last byte before the checksum is the empty list of fields
		b = append(b[:len(b)-5:len(b)-5], 1, number, 1, 'x')
		return seal(b, 0, "owner")
	}
	head, snap := Head{Phase: "turn", Life: 3}, Snapshot{Kind: "game", Shape: 2}
	var h Head
	require.NoError(t, h.Parse(sealed(head.Append(nil, "owner"), 1), "owner"))
	assert.Equal(t, head, h)
	require.ErrorIs(t, h.Parse(sealed(head.Append(nil, "owner"), 2), "owner"), ErrNewer)
	var s Snapshot
	require.NoError(t, s.Parse(sealed(snap.Append(nil, "owner"), 1), "owner"))
	assert.Equal(t, snap.Shape, s.Shape)
	require.ErrorIs(t, s.Parse(sealed(snap.Append(nil, "owner"), 2), "owner"), ErrNewer)
}

func FuzzEnvelope(f *testing.F) {
	e := fullEnvelope()
	f.Add(e.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var got Envelope
		if got.Parse(b, nil) != nil {
			return
		}
		canonical := got.Append(nil)
		var again Envelope
		require.NoError(t, again.Parse(canonical, nil))
		require.Equal(t, canonical, again.Append(nil))
	})
}

func TestHead_RoundTripAndDamage(t *testing.T) {
	h := Head{Deleted: true, Version: 1 << 32, Phase: "turn", Created: 5, Updated: -6, Base: 3, Snapshot: 100, SnapshotTime: 77,
		Bytes: 12345, Digest: Digest{1, 2, 3}, Revision: 4, RevisionName: "v4", Mark: 8, Gaps: []Gap{{58, 100}},
		Life: 2, State: StateSum{Shape: 4, Sum: 5}, StateSeq: 99}
	b := h.Append(nil, "owner")
	var got Head
	require.NoError(t, got.Parse(b, "owner"))
	assert.Equal(t, h, got)
	require.Error(t, got.Parse(b, "another"), "a head of another machine")
	for i := range b {
		b[i] ^= 0x40
		require.Error(t, got.Parse(b, "owner"), "byte %d changed", i)
		b[i] ^= 0x40
		require.Error(t, got.Parse(b[:i], "owner"), "%d bytes", i)
	}
}

func TestSnapshot_RoundTripAndDamage(t *testing.T) {
	s := Snapshot{Kind: "game", ID: "g-1", Seq: 100, Version: 1 << 32, Phase: "turn", Time: 9, Created: 5, Updated: 6, Deleted: true,
		Pinned: true, Saved: true, Digest: Digest{9}, Bytes: 77, Revision: 2, RevisionName: "two", Mark: 3, Reason: "by hand", Tags: []string{"t"},
		Keys: []Key{{Name: "k", Sum: 1, Seq: 99, Version: 1, Phase: "p", Time: 4, Life: 1}}, Life: 2, Shape: 7, State: []byte("state")}
	b := s.Append([]byte("x"), "owner")[1:]
	var got Snapshot
	require.NoError(t, got.Parse(b, "owner"))
	assert.Equal(t, s, got)
	require.Error(t, got.Parse(b, "another"))
	for i := range b {
		b[i] ^= 0x01
		require.Error(t, got.Parse(b, "owner"), "byte %d changed", i)
		b[i] ^= 0x01
	}
}

func FuzzSnapshotHead(f *testing.F) {
	s := Snapshot{Kind: "game", ID: "g", State: []byte("state"), Keys: []Key{{Name: "k"}}, Tags: []string{"a"}}
	h := Head{Phase: "turn", Gaps: []Gap{{1, 2}}}
	f.Add(s.Append(nil, ""))
	f.Add(h.Append(nil, ""))
	f.Fuzz(func(t *testing.T, b []byte) {
		sealed := seal(append([]byte(nil), b...), 0, "") // so that parsing gets past the checksum
		var s Snapshot
		if s.Parse(sealed, "") == nil {
			var again Snapshot
			require.NoError(t, again.Parse(s.Append(nil, ""), ""))
		}
		var h Head
		if h.Parse(sealed, "") == nil {
			var again Head
			require.NoError(t, again.Parse(h.Append(nil, ""), ""))
		}
	})
}

func TestDigest_Chain(t *testing.T) {
	var d Digest
	a, b := d.Next([]byte("a")), d.Next([]byte("b"))
	assert.NotEqual(t, a, b)
	assert.NotEqual(t, a.Next([]byte("b")), b.Next([]byte("a")), "the order counts")
	long := make([]byte, 10000)
	assert.NotEqual(t, d.Next(long), d.Next(long[1:]))
	assert.Zero(t, testing.AllocsPerRun(200, func() { d = d.Next(long[:300]) }))
}
