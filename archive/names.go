package archive

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/sys/safename"
)

const suffix = ".jsonl.gz"

// segmentName returns the slash-separated name of a segment's file or object. There is a directory
// for each kind, with up to 256 subdirectories so that none grows too large. The name includes the
// segment's Owner, after a dot. A segment without an Owner is named as release 0.1 named it.
func segmentName(s *Segment) string {
	end := fmt.Sprintf("-%d-%.16s", s.To, s.Digest)
	if s.Owner == "" {
		return safename.FirstPath(s.Kind, s.ID) + end + suffix
	}
	return safename.Path(s.Kind, s.ID) + end + "." + safename.Of(s.Owner) + suffix
}

// machineNames returns the prefixes with which the names of a machine's segments can start. There
// are two if release 0.1 used a different prefix for this kind and ID, and otherwise one.
func machineNames(kind, id string) []string {
	return slices.Compact([]string{safename.Path(kind, id), safename.FirstPath(kind, id)})
}

// parseName parses the name of a segment's file or object into the fields To, Digest and Owner. It
// returns false unless the name is a segment's and has the given machine prefix.
func parseName(name, machine string) (Segment, bool) {
	name, ok := strings.CutSuffix(name, suffix)
	name, owner, _ := strings.Cut(name, ".")
	name, digest := cutLast(name)
	name, to := cutLast(name)
	n, err := strconv.ParseUint(to, 10, 64)
	return Segment{To: n, Digest: digest, Owner: owner}, ok && err == nil && name == machine
}

// cutLast cuts a name at its last hyphen.
func cutLast(name string) (before, after string) {
	i := strings.LastIndexByte(name, '-')
	return name[:max(0, i)], name[i+1:]
}

// readMatching calls read for the segments in all that have the given To and Digest, and returns
// the first that can be read. Several can match if one database is a copy of another. It returns
// notFound if none matches.
func readMatching(all []Segment, to uint64, digest string, notFound error, read func(*Segment) (*Segment, error)) (*Segment, error) {
	err := notFound
	for i := range all {
		if s := &all[i]; s.To == to && s.Digest == fmt.Sprintf("%.16s", digest) {
			var found *Segment
			if found, err = read(s); err == nil {
				found.Owner = s.Owner
				return found, nil
			}
		}
	}
	return nil, err
}
