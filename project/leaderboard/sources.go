package leaderboard

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// A leaderboard stores no names, because a copy would outlast a redaction or a purge of its game.
// It stores where to read them: each player's latest wins.

// A source is a won game that had the winner's name when it was counted.
type source struct {
	Game    string
	Created int64  // in microseconds
	Seq     uint64 // of the record after which it was won
}

// maxSources is the number of sources per player. The earlier ones stand in for purged games.
const maxSources = 8

// sourcesPrefix starts the ID of the machine that lists a player's sources, latest first. It is a
// Score without wins, with the list as JSON in Name, because earlier releases reject a new field.
const sourcesPrefix = "sources:"

func sourcesID(scoreID string) string { return sourcesPrefix + bridge.HashedID(scoreID) }

func sourcesIn(s *Score) (all []source) {
	if json.Unmarshal([]byte(s.Name), &all) != nil {
		return nil
	}
	return all
}

func (o *outcome) source() source { return source{o.id, o.lives.Created.UnixMicro(), o.life.Last} }

// updateSources changes the list of sources with an ID.
func (b *Board) updateSources(tx *savepoint.Tx, id string, change func([]source) []source) error {
	m, err := b.scores.In(tx, id)
	if err != nil {
		return err
	}
	all := change(sourcesIn(m.State()))
	text, err := json.Marshal(all[:min(len(all), maxSources)])
	if err != nil || string(text) == m.State().Name {
		return err
	}
	return m.Save(Score{Name: string(text)})
}

// addSource records a win with a name. isNew is false if the score included it before.
func (b *Board) addSource(tx *savepoint.Tx, scoreID string, s source, isNew bool) error {
	sameMachine := func(other source) bool { return other.Game == s.Game && other.Created == s.Created }
	return b.updateSources(tx, sourcesID(scoreID), func(all []source) []source {
		if isNew {
			return slices.Insert(slices.DeleteFunc(all, sameMachine), 0, s)
		}
		if i := slices.IndexFunc(all, sameMachine); i >= 0 {
			all[i] = s
			return all
		}
		return append(all, s)
	})
}

// nameOf returns the name in the latest source that still has the owner of a score as its winner,
// or "" if there is none. more lists sources that are not stored.
func (b *Board) nameOf(ctx context.Context, scoreID string, more ...source) (string, error) {
	list, err := b.scores.Load(ctx, sourcesID(scoreID))
	if unlessGone(err) != nil && !isCorrupt(err) {
		return "", err
	}
	for _, s := range append(sourcesIn(&list.Value), more...) {
		winner, err := b.winnerIn(ctx, s)
		if err != nil && !isFaultOfGame(ctx, err) {
			return "", err
		}
		if err == nil && b.scoreID(winner.ID) == scoreID {
			return winner.Name, nil
		}
	}
	return "", nil
}

// winnerIn reads the winner of a source. If a compaction has removed its record, the last state of
// the same game has to do.
func (b *Board) winnerIn(ctx context.Context, s source) (Player, error) {
	created := time.UnixMicro(s.Created)
	res, err := b.resultAt(ctx, s.Game, s.Seq)
	if err == nil && res.created.Equal(created) {
		return res.winner, nil
	}
	if err == nil || errors.Is(err, savepoint.ErrNotFound) {
		return Player{}, err
	}
	lives, err := b.inner.Lives(ctx, b.games.Kind(), s.Game, s.Seq)
	if err != nil {
		return Player{}, err
	}
	return b.winnerOf(ctx, s.Game, created, lives.All[0])
}

// tidyScores removes the sources whose games were purged, because their IDs may be personal data,
// and the names that an earlier release has stored. The caller holds b.tidying.
func (b *Board) tidyScores(ctx context.Context) error {
	named, err := b.findNamed(ctx, b.dropPurgedSources)
	if err != nil || len(named) == 0 {
		return err
	}
	return b.replaceNames(ctx, named)
}

// dropPurgedSources removes those of the given sources whose games were purged from a list.
func (b *Board) dropPurgedSources(ctx context.Context, listID string, sources []source) error {
	var ids []string
	for _, s := range sources {
		ids = append(ids, s.Game)
	}
	games, err := b.inner.Tips(ctx, b.games.Kind(), ids)
	if err != nil && isFaultOfGame(ctx, err) && len(sources) > 1 { // One unreadable game must not keep the others.
		for one := range slices.Chunk(sources, 1) {
			if err := b.dropPurgedSources(ctx, listID, one); err != nil && !isFaultOfGame(ctx, err) {
				return err
			}
		}
		return nil
	}
	purged := slices.DeleteFunc(sources, func(s source) bool { return games[s.Game].Created.UnixMicro() == s.Created })
	if err != nil || len(purged) == 0 {
		return err
	}
	return b.db.Update(ctx, func(tx *savepoint.Tx) error {
		return b.updateSources(tx, listID, func(all []source) []source {
			return slices.DeleteFunc(all, func(s source) bool { return slices.Contains(purged, s) })
		})
	})
}
