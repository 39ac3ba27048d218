package offsite_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// An environmentLink has an endpoint that is not in its URL.
type environmentLink struct {
	*link
	endpoint string
}

func (l environmentLink) Endpoint() string { return l.endpoint }

func init() {
	backup.Register("endpoint", func(url string) (backup.Target, error) {
		l, _ := links.Load(url)
		return l.(environmentLink), nil
	})
}

// via sets the parameters of the backup's URL. "$" and a value set the endpoint outside the URL.
func (s *server) via(parameters string) *server {
	l := environmentLink{link: s.link}
	if endpoint, ok := strings.CutPrefix(parameters, "$"); ok {
		l.endpoint = endpoint
		parameters = ""
	}
	s.opt.Backup.URL = fmt.Sprintf("endpoint://studio/games?link=%p&%s", s, parameters)
	links.Store(s.opt.Backup.URL, l)
	return s
}

func TestEndpoint_CopyDoesNotOwnKeys(t *testing.T) {
	for _, c := range [][2]string{
		{"endpoint=https://cloud.example", "endpoint=http://localhost:9000"},
		{"endpoint=http://store:9000", "endpoint=http://store:9001"},
		{"endpoint=https://store/a", "endpoint=https://store/b"},
		{"", "endpoint=https://s3-proxy-1.eu-west-1.elb.amazonaws.com"},
		{"$https://cloud.example", ""},
		{"", "endpoint=https://s3.us-gov-west-1.amazonaws.com"},
	} {
		inStudio(t, func(t *testing.T, s *studio) {
			s.server().via(c[0]).start().play("g", 1).stop()
			staging := &studio{t, s.name, newBucket(), s.keys}
			maps.Copy(staging.objects.objects, s.objects.objects)
			for range 2 { // also after the copy has lost its own disk
				b := staging.server().via(c[1]).start()
				assert.ErrorContains(t, b.games.Purge(t.Context(), "g"), "this database is a copy", c)
				b.stop()
			}
			assert.Len(t, s.keys.names(""), 1, c)
		})
	}
}

func TestEndpoint_SameStore(t *testing.T) {
	for _, c := range [][2]string{
		{"endpoint=https://store&region=a", "endpoint=https://store&region=b&style=host&credentials=NEW"},
		{"endpoint=http://store:80", "endpoint=https://Store:443/"},
		{"endpoint=https://store", "$https://store"},
		{"region=eu-west-1", "endpoint=https://s3.dualstack.eu-west-1.amazonaws.com"},
	} {
		inStudio(t, func(t *testing.T, s *studio) {
			s.server().via(c[0]).start().play("g", 1).stop()
			b := s.server().via(c[1]).start()
			assert.NoError(t, b.games.Purge(t.Context(), "g"), c)
			assert.Empty(t, s.keys.names(""), c)
			assert.NotContains(t, b.log.String(), "has changed", c)
		})
	}
}

func TestEndpoint_Changed(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().via("endpoint=https://user:secret@one").start().play("g", 1)
		a.stop()
		a.opt.KeyStoreURL += "&endpoint=https://vault"
		links.Store(a.opt.KeyStoreURL, a.vault)
		a.via("endpoint=https://two").start()
		assert.Regexp(t, `backup has changed.*was="endpoint://studio/games at one" now="endpoint://studio/games at two"`, a.log.String())
		assert.Regexp(t, `key store has changed.*now="test://keys/games at vault"`, a.log.String())
		assert.NoError(t, a.games.Purge(t.Context(), "g"), "the file itself is still the original")
	})
}

// Earlier releases recorded the location without its endpoint, and must still recognize it.
func TestEndpoint_NotRecorded(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().via("endpoint=https://store").start().play("g", 1)
		a.stop()
		file, err := bolt.Open(a.path, nil)
		require.NoError(t, err)
		note, err := file.Note(t.Context(), record.NoteBackupURL)
		require.NoError(t, err)
		assert.Equal(t, "endpoint://studio/games", string(note[4:]))
		require.NoError(t, file.SetNote(t.Context(), record.NoteEndpoints, nil))
		require.NoError(t, file.Close())

		b := a.copyDisk(s.server()).via("endpoint=https://store").start()
		assert.NoError(t, b.games.Purge(t.Context(), "g"))
		assert.NotContains(t, b.log.String(), "has changed")
	})
}

// A lease file lets a file start while its store is down. That must not extend to another store.
func TestEndpoint_LeaseFile(t *testing.T) {
	for _, recorded := range []bool{true, false} { // Earlier releases did not record the endpoint.
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().via("endpoint=https://one").start().play("g", 1)
			a.stop()
			if !recorded {
				var leaseFile map[string]json.RawMessage
				b, err := os.ReadFile(a.path + ".lease")
				require.NoError(t, err)
				require.NoError(t, json.Unmarshal(b, &leaseFile))
				require.Contains(t, leaseFile, "endpoint")
				delete(leaseFile, "endpoint")
				b, err = json.Marshal(leaseFile)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(a.path+".lease", b, 0o600))
			}
			a.link.fail(down)
			a.via("endpoint=https://One/&region=b").start().crash()
			a.link.fail(down)
			assert.ErrorIs(t, a.via("endpoint=https://two").open(), engine.ErrUnavailable, "recorded: %v", recorded)
		})
	}
}
