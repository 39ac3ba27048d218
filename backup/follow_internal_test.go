package backup

import (
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// TestFinder_Predecessor_FailedRead fails each object that can show where a generation ends.
func TestFinder_Predecessor_FailedRead(t *testing.T) {
	for _, part := range []string{"/copies/", "/log/", "/start"} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			file := &worldFile{}
			w.open(file, 1, true)
			w.putCopy(&worldFile{make([]int, 5), file.eras}, 1) // It is later than the log.
			f, err := newFinder(t.Context(), w.client)
			require.NoError(t, err)
			origin := &engine.Origin{Before: f.All[0].Opening}
			fail := func(err error) {
				w.client.Target.(*fakestore.Memory).SetFault(func(_ int, _, name string, b []byte) ([]byte, error) {
					if strings.Contains(name, part) {
						return nil, err
					}
					return b, nil
				})
			}

			fail(fakestore.ErrTransient)
			_, _, err = f.findContinued(t.Context(), origin)
			assert.ErrorIs(t, err, fakestore.ErrTransient, part)
			_, err = f.writtenBefore(t.Context(), origin)
			assert.ErrorIs(t, err, fakestore.ErrTransient, part)

			for _, lasting := range []error{fs.ErrNotExist, fs.ErrPermission, engine.ErrCorrupt} {
				fail(lasting)
				link, _, err := f.findContinued(t.Context(), origin)
				assert.NoError(t, err, part)
				assert.Nil(t, link, part)
				_, err = f.writtenBefore(t.Context(), origin)
				assert.NoError(t, err, part)
			}
		})
	}
}

// TestFinder_Predecessor_NewerSegment checks that the backup can start after a rollback.
func TestFinder_Predecessor_NewerSegment(t *testing.T) {
	w := newWorld(t, 1)
	w.open(&worldFile{}, 1, true)
	f, err := newFinder(t.Context(), w.client)
	require.NoError(t, err)
	g := f.All[0]
	object, err := continuous.EncodeObject(map[string]string{"object": continuous.ObjectPrefix + "log 99"}, nil)
	require.NoError(t, err)
	require.NoError(t, w.client.Put(t.Context(), g.Object(g.Log[0].Name()), object))
	_, _, err = g.ReadSegment(t.Context(), w.client, &g.Log[0])
	require.ErrorIs(t, err, engine.ErrNewer)

	link, _, err := f.findContinued(t.Context(), &engine.Origin{Before: g.Opening})
	assert.NoError(t, err)
	assert.Nil(t, link)
}
