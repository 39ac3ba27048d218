package offsite_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
)

// TestTarget_NeedsTheLease checks that a server changes no object of the backup before it has the
// lease, or after another server has taken it, although it can reach the bucket.
func TestTarget_NeedsTheLease(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		ctx := t.Context()
		siteOf := func(v *server) *offsite.Site {
			site, err := offsite.New(v.path, v.opt.Backup, 0, v.opt.Logger)
			require.NoError(t, err)
			t.Cleanup(site.Leave)
			return site
		}
		a := s.server()
		site := siteOf(a)
		refuses := func(why error) {
			t.Helper()
			assert.ErrorIs(t, site.Target().Put(ctx, "objects/new", []byte("x")), why)
			assert.ErrorIs(t, site.Target().Delete(ctx, "objects/old"), why)
			assert.Equal(t, []string{"objects/old"}, s.objects.names("objects/"))
		}
		require.NoError(t, a.link.Put(ctx, "objects/old", []byte("x")))
		refuses(engine.ErrUnavailable)

		require.NoError(t, site.Join(ctx, offsite.File{ID: "games"}, nil))
		require.NoError(t, site.Target().Put(ctx, "objects/new", []byte("x")))
		require.NoError(t, site.Target().Delete(ctx, "objects/new"))

		a.link.fail(down)
		time.Sleep(time.Minute)
		require.NoError(t, siteOf(s.server()).Join(ctx, offsite.File{ID: "games"}, nil))
		a.link.fail(nil)
		<-site.Lost()
		refuses(engine.ErrLost)
	})
}
