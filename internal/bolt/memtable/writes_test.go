package memtable

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWriteList_Steps checks that any of a machine's 100,000 writes is found by visiting only a few
// of them.
func TestWriteList_Steps(t *testing.T) {
	const writes = 100_000
	var l writeList
	m := machineWrites{last: noWrite}
	other := machineWrites{last: noWrite}
	for i := range uint32(writes) {
		w := writeRef{from: i}
		if i%777 == 5 {
			w.entry = ownSnaps | spanSnaps
		}
		l.add(w, &m)
		if i%3 == 0 {
			l.add(w, &other)
		}
	}
	for from := uint32(0); from < writes; from += 71 {
		looks := 0
		found := l.at(l.oldest(m.last, func(w *writeRef) bool { looks++; return w.from >= from }))
		require.Equal(t, from, found.from)
		require.LessOrEqual(t, looks, 80)
	}
	at := l.withSnaps(m.last)
	for want := writes - 1 - (writes-1-5)%777; want > 0; want -= 777 {
		require.EqualValues(t, want, l.at(at).from)
		at = l.withSnaps(l.at(at).before)
	}
	require.EqualValues(t, noWrite, at)
}
