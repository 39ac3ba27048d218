//go:build unix

package beside

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// tree creates entries in a new working directory, whose real path it returns. An entry is a
// directory if it ends with a slash, and a link if the map has a target for it.
func tree(t *testing.T, links map[string]string, entries ...string) string {
	top, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(top)
	for _, name := range entries {
		dir, file := filepath.Split(name)
		require.NoError(t, os.MkdirAll(dir, 0o700))
		if file != "" {
			require.NoError(t, os.WriteFile(name, nil, 0o600))
		}
	}
	for name, target := range links {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		require.NoError(t, os.Symlink(target, name))
	}
	return top
}

func TestLocate(t *testing.T) {
	top := tree(t, map[string]string{
		"releases/1/g.db": "../../data/g.db", "current": "releases/1", "chain": "current/g.db",
		"dots": "current/../../data/g.db", "dangling": "data/gone.db", "disk": "data", "loop": "loop",
	}, "data/g.db")
	for _, path := range []string{"releases/1/g.db", "current/g.db", "chain", "dots"} {
		f := Locate(path)
		assert.Equal(t, File{Given: path, Real: top + "/data/g.db"}, f)
		assert.NoError(t, f.CheckTarget())
	}
	assert.Equal(t, top+"/releases/1/g.db", Locate("current/g.db").Link())
	for _, path := range []string{"data/g.db", "disk/g.db", "disk/new.db"} {
		assert.Equal(t, File{Given: path, Real: path}, Locate(path))
		assert.NoError(t, Locate(path).CheckTarget())
	}
	err := Locate("dangling").CheckTarget()
	assert.ErrorIs(t, err, fs.ErrNotExist)
	assert.ErrorContains(t, err, "symbolic link to "+top+"/data/gone.db")
	assert.Equal(t, top+"/loop", Locate("loop").Real)
}

func TestFile_Archive(t *testing.T) {
	const link, real = "one/g.db.archive", "data/g.db.archive"
	for name, c := range map[string]struct {
		dirs     []string
		target   string // of a link in the place of the archive next to the file's link
		want     string
		warnings int
	}{
		"none":                    {want: real},
		"next to the target":      {dirs: []string{real + "/"}, want: real},
		"next to the link":        {dirs: []string{link + "/"}, want: link, warnings: 1},
		"both":                    {dirs: []string{link + "/", real + "/"}, want: link, warnings: 2},
		"connected":               {dirs: []string{real + "/"}, target: "../" + real, want: real},
		"connected, then removed": {target: "../" + real, want: real},
		"on another disk":         {dirs: []string{"big/"}, target: "../big", want: link, warnings: 1},
		"on a missing disk":       {target: "../big", want: link},
	} {
		t.Run(name, func(t *testing.T) {
			links := map[string]string{"one/g.db": "../data/g.db"}
			if c.target != "" {
				links[link] = c.target
			}
			top := tree(t, links, append(c.dirs, "data/g.db")...)
			a := Locate(top + "/one/g.db").Archive()
			assert.Equal(t, top+"/"+c.want, a.Dir())
			assert.Equal(t, c.warnings, countWarnings(a))
		})
	}
}

func countWarnings(a Archive) int {
	var out strings.Builder
	a.WarnOfLocation(slog.New(slog.NewTextHandler(&out, nil)))
	return strings.Count(out.String(), "\n")
}

func TestArchive_Connect_RelativeLink(t *testing.T) {
	tree(t, map[string]string{"app/one/g.db": "../data/g.db"}, "app/data/g.db")
	require.NoError(t, Locate("app/one/g.db").Archive().Connect(false))
	assert.NoDirExists(t, "app/data/g.db.archive")
	require.NoError(t, Locate("app/one/g.db").Archive().Connect(true))
	require.NoError(t, os.Rename("app", "moved"))
	assert.True(t, sameFile("moved/one/g.db.archive", "moved/data/g.db.archive"))
}

func TestArchive_Connect_Pointer(t *testing.T) {
	top := tree(t, map[string]string{"one/g.db": "../data/g.db", "two/g.db": "../data/g.db"}, "data/g.db", "copy/g.db", "one/g.db.archive/")
	old := top + "/one/g.db.archive"
	require.NoError(t, Locate("one/g.db").Archive().Connect(true))
	assert.Equal(t, old, Locate("data/g.db").Archive().Dir())

	next := Locate("two/g.db").Archive()
	assert.Equal(t, top+"/data/g.db.archive", next.Dir(), "nothing new goes to an old release")
	assert.Equal(t, []string{old}, next.Others)

	require.NoError(t, os.Symlink(old, "copy/g.db"+pointerSuffix))
	assert.Equal(t, "copy/g.db.archive", Locate("copy/g.db").Archive().Dir(), "a copy does not use the original's archive")

	require.NoError(t, os.Rename(old, "data/g.db.archive"))
	for _, path := range []string{"one/g.db", "two/g.db", "data/g.db"} {
		a := Locate(path).Archive()
		assert.True(t, sameFile(a.Dir(), "data/g.db.archive"), path)
		assert.Zero(t, countWarnings(a), path)
	}
}
