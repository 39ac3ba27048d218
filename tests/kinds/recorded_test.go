//go:build slow

package kinds_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/recorded"
)

// TestRecorded_EveryStrategy writes the recorded games under each strategy and reopens the file.
// The states at many points and times must match those computed without the library.
func TestRecorded_EveryStrategy(t *testing.T) {
	long.Sweep(t)
	lines := recorded.Lines(t)
	want := recorded.Moments(t, lines)
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			t.Parallel()
			var now time.Time
			o := &savepoint.Options{Now: func() time.Time { return now }}
			path := filepath.Join(t.TempDir(), "rooms.db")
			db, err := savepoint.Open(path, o)
			require.NoError(t, err)
			s, err := savepoint.Register(db, recorded.Kind(st))
			require.NoError(t, err)
			ctx := t.Context()
			var acks []*savepoint.Ack
			for i := range lines {
				l := &lines[i]
				now = l.At()
				var by []savepoint.WriteOption
				if l.Player != nil {
					by = append(by, savepoint.By(*l.Player))
				}
				if st == savepoint.SnapshotOnly { // every write takes a snapshot; Go would coalesce them
					_, err := s.Append(ctx, l.Room, l.Event(), by...)
					require.NoError(t, err)
					continue
				}
				acks = append(acks, s.Go(ctx, l.Room, l.Event(), by...))
			}
			for i, a := range acks {
				require.NoError(t, a.Err(), "line %d", i+1)
			}
			require.NoError(t, db.Close())

			db = dbtest.Open(t, path, o)
			s, err = savepoint.Register(db, recorded.Kind(st))
			require.NoError(t, err)
			checked := 0
			for room, list := range want {
				last := list[len(list)-1]
				now, err := s.Load(ctx, room)
				require.NoError(t, err)
				assert.Equal(t, last.Seq, now.Seq)
				recorded.AssertSame(t, last.Want, now.Value, room)
				for i, m := range list {
					at, err := s.At(ctx, room, savepoint.AtSeq(m.Seq))
					require.NoError(t, err, "%s %d", room, m.Seq)
					assert.Equal(t, m.At, at.Updated)
					recorded.AssertSame(t, m.Want, at.Value, fmt.Sprint(room, " ", m.Seq))
					checked++
					if i%4 == 0 && m.Last {
						at, err := s.At(ctx, room, savepoint.AtTime(m.At))
						require.NoError(t, err, "%s at the time of %d", room, m.Seq)
						assert.Equal(t, m.Seq, at.Seq)
						recorded.AssertSame(t, m.Want, at.Value, fmt.Sprint(room, " at the time of ", m.Seq))
					}
				}
			}
			rooms := 0
			for h, err := range s.List(ctx, savepoint.ListOptions{}) {
				require.NoError(t, err)
				assert.Contains(t, want, h.ID)
				rooms++
			}
			assert.Len(t, want, rooms)
			t.Logf("%d lines, %d rooms, %d states compared, %d bytes of file", len(lines), rooms, checked, db.Stats().FileBytes)
		})
	}
}

// TestRecorded_EventsAndVerify reads every recorded event back as it was written, and verifies
// every room.
func TestRecorded_EventsAndVerify(t *testing.T) {
	t.Parallel()
	lines := recorded.Lines(t)
	var now time.Time
	path := filepath.Join(t.TempDir(), "rooms.db")
	o := &savepoint.Options{Now: func() time.Time { return now }}
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	s, err := savepoint.Register(db, recorded.Kind(savepoint.Hybrid))
	require.NoError(t, err)
	byRoom := map[string][]*recorded.Line{}
	for i := range lines {
		now = lines[i].At()
		s.Go(t.Context(), lines[i].Room, lines[i].Event())
		byRoom[lines[i].Room] = append(byRoom[lines[i].Room], &lines[i])
	}
	require.NoError(t, db.Flush(t.Context()))
	require.NoError(t, db.Close())
	db = dbtest.Open(t, path, o)
	s, err = savepoint.Register(db, recorded.Kind(savepoint.Hybrid))
	require.NoError(t, err)
	for room, list := range byRoom {
		n := 0
		for rec, err := range s.Events(t.Context(), room, savepoint.EventRange{}) {
			require.NoError(t, err)
			require.Less(t, n, len(list))
			require.EqualValues(t, n+1, rec.Seq)
			require.Equal(t, list[n].At(), rec.Time)
			want, err := codec.Normalize(list[n].Event())
			require.NoError(t, err)
			got, err := codec.Normalize(rec.Event)
			require.NoError(t, err)
			require.True(t, codec.Equal(want, got), "%s %d: %v", room, n+1, codec.Diff(want, got, 5))
			n++
		}
		assert.Len(t, list, n)
		v, err := s.Verify(t.Context(), room)
		require.NoError(t, err)
		assert.True(t, v.OK(), "%v", v.Divergences)
		assert.Equal(t, len(list), v.Events)
	}
}
