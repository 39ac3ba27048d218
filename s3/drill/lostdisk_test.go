//go:build unix

package drill

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func TestLostDisk(t *testing.T) {
	t.Parallel()
	t.Run("encrypted", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, miniotest.Start(t), encryption(t))
		s.env = append(s.env, through(s.proxy(latency).endpoint)...)
		loseTwoDisks(s)
		assert.Empty(t, s.plaintextIn())
	})
	t.Run("encrypted over TLS", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, miniotest.StartTLS(t), encryption(t))
		loseTwoDisks(s)
		assert.Empty(t, s.plaintextIn())
	})
	t.Run("unencrypted", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, miniotest.Start(t))
		loseTwoDisks(s)
		assert.Equal(t, []string{"archive", "chunks", "generations"}, s.plaintextIn(), "the search must be able to find plaintext")
	})
}

func loseTwoDisks(s *site) {
	t := s.t
	s.env = append(s.env, "BACKUP_INTERVAL_SECONDS=1")
	first := s.start("first", s.newDisk())
	first.play()
	first.awaitMoves(3*movesPerGame, kinds...)
	first.awaitArchived(8)
	await(t, "a full copy contains games", func() bool { return first.status().Backup.Copies > 1 })
	first.awaitStored()
	first.loseDisk()
	played := first.reported()
	assert.Empty(t, played.moves(move.rejected))

	second := s.start("second", s.newDisk())
	games := second.games()
	played.assertRecovered(t, nil, games, played.stored)

	beforePurge := slices.MaxFunc(played.moves(func(m move) bool { return m.acknowledged() && m.Ended.Before(played.stored) }),
		func(a, b move) int { return int(a.Pos) - int(b.Pos) }).Pos
	purged := []string{firstOf(t, ordinary, archivedIn(games)), firstOf(t, erasable, archivedIn(games))}
	for _, id := range purged {
		require.NotEmpty(t, s.objects(backupBucket, id))
		second.do(request{Do: "purge", Game: id})
		delete(games, id)
	}
	second.play()
	second.awaitMoves(2*movesPerGame, kinds...)
	second.awaitArchived(2)
	second.awaitStored()
	second.loseDisk()
	played = second.reported()
	assert.Empty(t, played.moves(move.rejected))
	s.assertValid()

	third := s.start("third", s.newDisk())
	began, games := games, third.games()
	played.assertRecovered(t, began, games, played.stored)
	for _, id := range purged {
		assert.NotContains(t, games, id)
		assert.Empty(t, s.objects(backupBucket, id))
		assert.Empty(t, s.objects(keyBucket, id))
	}
	earlier := s.restore("-to", fmt.Sprint(beforePurge))
	assert.ErrorIs(t, earlier[purged[1]].Err.err(), keystore.ErrNoKey, "an earlier point must not undo the purge")

	// The oldest games cannot share their ID with a lost game, whose objects are no longer needed.
	s.assertValidateMisses(backupBucket, firstOf(t, ordinary, archivedIn(games)))
	s.assertValidateMisses(keyBucket, firstOf(t, erasable, archivedIn(games)))

	complete := third.do(request{Do: "unarchive"}).Games
	for id, g := range games {
		require.NoError(t, complete[id].Err.err(), id)
		assert.Equal(t, g.Cards, complete[id].Records, id)
	}
	require.NoError(t, third.close())
	s.assertValid()
}

func TestLostDisk_LogsProgress(t *testing.T) {
	t.Parallel()
	s := newSite(t, miniotest.Start(t))
	require.NoError(t, s.start("first", s.newDisk()).close())
	p := s.proxy(0)
	p.withhold(http.MethodGet, "/chunks/")
	second := s.launch("second", s.newDisk(), through(p.endpoint)...)
	progress := regexp.MustCompile(`level=WARN msg="restoring[^"]*" objects=\d+ of=[1-9]`)
	await(t, "the log shows the progress", func() bool { return progress.MatchString(second.log()) })
	p.set(healthy)
	require.NoError(t, second.opened())
	require.NoError(t, second.close())
	assert.Contains(t, second.log(), "restored the file")
}

// Purge deletes the key before the backup learns of the purge. Losing the disk in between must
// neither bring the game back nor keep the server from starting.
func TestLostDisk_DuringPurge(t *testing.T) {
	t.Parallel()
	s := newSite(t, miniotest.Start(t), encryption(t))
	p := s.proxy(0)
	first := s.start("first", s.newDisk(), through(p.endpoint)...)
	first.play()
	await(t, "an erasable game is archived", func() bool { return len(s.objects(backupBucket, erasable)) > 0 })
	first.rest()
	first.awaitStored()
	games := first.games()
	id := firstOf(t, erasable, archivedIn(games))
	p.withhold(http.MethodPut, "/log/")
	first.do(request{Do: "purge", Game: id})
	first.loseDisk()

	// Only a server with the same endpoint owns the keys. The withheld requests stay withheld.
	p.withhold("", "")
	second := s.start("second", s.newDisk(), through(p.endpoint)...)
	assert.ErrorIs(t, second.games()[id].Err.err(), keystore.ErrNoKey)
	second.do(request{Do: "purge", Game: id})
	delete(games, id)
	assert.Equal(t, games, second.games())
	require.NoError(t, second.close())
	s.assertValid()
}

func firstOf(t testing.TB, kind string, ids []string) string {
	t.Helper()
	i := slices.IndexFunc(ids, func(id string) bool { return kindOf(id) == kind })
	require.GreaterOrEqual(t, i, 0, "no %s game in %q", kind, ids)
	return ids[i]
}

// assertValidateMisses checks that validation fails while a game's object is missing from a bucket.
func (s *site) assertValidateMisses(bucket, id string) {
	s.t.Helper()
	names := s.objects(bucket, id)
	require.Len(s.t, names, 1)
	undo := s.remove(bucket, names[0])
	defer undo()
	out, code := s.savepoint("backups", "validate", s.newDisk())
	assert.Equal(s.t, 1, code, "without %s: %s", names[0], out)
	assert.Contains(s.t, out, id)
}
