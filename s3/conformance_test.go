package s3_test

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

var otherPort = flag.Int("port", 0, "run TestConformance and TestProviders against the store on this port of "+
	"127.0.0.1, which must have the empty buckets studio and studio-keys, and accept miniotest.Root")

func TestConformance(t *testing.T) {
	if *otherPort != 0 {
		miniotest.Isolate(t)
		miniotest.Setenv(t, miniotest.Root.Env("AWS")...)
		conform(t, fmt.Sprint("http://127.0.0.1:", *otherPort))
		return
	}
	for name, start := range map[string]func(testing.TB) *miniotest.Server{"plain": miniotest.Start, "TLS": miniotest.StartTLS} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			s.CreateBucket(t, "studio")
			s.Setenv(t)
			conform(t, s.Endpoint)
		})
	}
}

func conform(t *testing.T, endpoint string) {
	for name, test := range map[string]func(*testing.T, func(prefix string) target){
		"objects": conformObjects, "names": conformNames, "pages": conformPages,
		"swap": conformSwap, "race": conformRace,
	} {
		t.Run(name, func(t *testing.T) {
			test(t, func(prefix string) target { return at(t, miniotest.URL(endpoint, "studio/"+name+"/"+prefix)) })
		})
	}
	t.Run("bucket", func(t *testing.T) {
		_, err := at(t, miniotest.URL(endpoint, "absent")).List(t.Context(), "")
		assertFailure(t, err, fs.ErrInvalid, `the bucket "absent" does not exist`)
		versioned, err := at(t, miniotest.URL(endpoint, "studio")).Versioned(t.Context())
		require.NoError(t, err)
		assert.False(t, versioned)
	})
}

func conformObjects(t *testing.T, below func(string) target) {
	ctx, to := t.Context(), below("")
	_, err := to.Get(ctx, "a/b")
	assertFailure(t, err, fs.ErrNotExist)
	require.NoError(t, to.Delete(ctx, "a/b"))
	// The SDK sends the large object only after a 100 Continue.
	for _, data := range [][]byte{[]byte("first"), {}, []byte("<Error></Error>"), bytes.Repeat([]byte{1, 2, 3}, 1<<20)} {
		require.NoError(t, to.Put(ctx, "a/b", data))
		got, err := get(ctx, to, "a/b")
		require.NoError(t, err)
		assert.True(t, bytes.Equal(data, got), "%d bytes", len(data))
	}
	require.NoError(t, to.Delete(ctx, "a/b"))
	_, _, err = to.Read(ctx, "a/b")
	assertFailure(t, err, fs.ErrNotExist)
	names, err := to.List(ctx, "")
	require.NoError(t, err)
	assert.Empty(t, names)
}

func conformNames(t *testing.T, below func(string) target) {
	ctx := t.Context()
	names := []string{"a/%2F", "a/%41", "a/A", "a/100%", "ab_c.d-e"}
	prefixes := []string{"games", "games2", "a b+c", "50%", "x&y=z?#", "<ไพ่>", "me@home;1,2"}
	for _, prefix := range prefixes {
		to := below(url.PathEscape(prefix))
		for _, name := range names {
			require.NoError(t, to.Put(ctx, name, []byte(prefix+name)))
		}
	}
	for _, prefix := range prefixes {
		to := below(url.PathEscape(prefix) + "/")
		for part, want := range map[string][]string{"": names, "a": names, "a/": names[:4], "a/%": names[:2], "b": nil} {
			got, err := to.List(ctx, part)
			require.NoError(t, err)
			assert.ElementsMatch(t, want, got, "%q in %q", part, prefix)
		}
		for _, name := range names {
			got, err := get(ctx, to, name)
			require.NoError(t, err)
			assert.Equal(t, prefix+name, string(got))
		}
	}
}

func conformPages(t *testing.T, below func(string) target) {
	ctx, to := t.Context(), below("")
	want := make([]string, 1008)
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			for i := w; i < len(want); i += 16 {
				want[i] = fmt.Sprintf("log/%04d%%", i)
				assert.NoError(t, to.Put(ctx, want[i], []byte{1}))
			}
		})
	}
	writers.Wait()
	first, next, err := to.ListPage(ctx, "log/", "")
	require.NoError(t, err)
	assert.Less(t, len(first), len(want))
	assert.NotEmpty(t, next)
	all, err := to.List(ctx, "log/")
	require.NoError(t, err)
	assert.ElementsMatch(t, want, all)
}

func conformSwap(t *testing.T, below func(string) target) {
	ctx, to := t.Context(), below("")
	first, err := to.Swap(ctx, "lease", "", []byte("1"))
	require.NoError(t, err)
	_, err = to.Swap(ctx, "lease", "", []byte("exists"))
	assertFailure(t, err, backup.ErrChanged)
	second, err := to.Swap(ctx, "lease", first, []byte("2"))
	require.NoError(t, err)
	_, err = to.Swap(ctx, "lease", first, []byte("stale"))
	assertFailure(t, err, backup.ErrChanged)
	data, version, err := to.Read(ctx, "lease")
	require.NoError(t, err)
	assert.Equal(t, "2", string(data))
	assert.Equal(t, second, version)
	if _, err = to.Swap(ctx, "absent", second, nil); err == nil {
		t.Log("the store ignores If-Match if the object is missing") // as MinIO does
	} else {
		assertFailure(t, err, backup.ErrChanged)
	}
}

func conformRace(t *testing.T, below func(string) target) {
	ctx, to := t.Context(), below("")
	version := ""
	for round := range 10 {
		var winners atomic.Int32
		var writers sync.WaitGroup
		for w := range 8 {
			writers.Go(func() {
				if _, err := to.Swap(ctx, "lease", version, fmt.Append(nil, round, w)); err == nil {
					winners.Add(1)
				}
			})
		}
		writers.Wait()
		require.EqualValues(t, 1, winners.Load(), "round %d", round)
		var err error
		_, version, err = to.Read(ctx, "lease")
		require.NoError(t, err)
	}
}
