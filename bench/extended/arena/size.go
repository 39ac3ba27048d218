package arena

import (
	"errors"
	"os"
)

// MatchSize plays entire matches on the named server, side by side and without sleeping. It returns
// the bytes that each has added to the files in dir, which are vacuumed and closed.
func MatchSize(name, dir string, matches, length int) (float64, error) {
	empty, err := sizeAfter(name, dir, 0, length)
	if err != nil {
		return 0, err
	}
	full, err := sizeAfter(name, dir, matches, length)
	return float64(full-empty) / float64(matches), err
}

func sizeAfter(name, dir string, matches, length int) (bytes int64, err error) {
	s, err := open(name, dir)
	if err != nil {
		return 0, err
	}
	if err := errors.Join(playThrough(s, matches, length), s.vacuum(), s.close()); err != nil {
		return 0, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		info, err := file.Info()
		if err != nil {
			return 0, err
		}
		bytes += info.Size()
	}
	return bytes, nil
}

// playThrough plays and pays the matches from 1 to the given number.
func playThrough(s server, matches, length int) (err error) {
	rooms := make([]table, matches)
	connected := make([]*clients, matches)
	for i := range rooms {
		if rooms[i], err = s.start(matchSetup(i+1, length)); err != nil {
			return err
		}
		connected[i] = newClients(i + 1)
	}
	for range length {
		for i, r := range rooms {
			if err := r.tick(connected[i].inputs()); err != nil {
				return err
			}
		}
	}
	for _, r := range rooms {
		if err := r.finish(); err != nil {
			return err
		}
	}
	return nil
}
