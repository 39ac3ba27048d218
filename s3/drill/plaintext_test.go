//go:build unix

package drill

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/golang/snappy"
)

// plaintextIn returns the directories below the prefix in which an object contains a readable move.
func (s *site) plaintextIn() []string {
	found := map[string]bool{}
	for _, bucket := range []string{backupBucket, keyBucket} {
		for _, name := range s.objects(bucket, "") {
			for _, form := range decompressed(s.get(bucket, name)) {
				if bytes.Contains(form, []byte(plaintext)) {
					found[strings.Split(name, "/")[1]] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// decompressed returns an object as it is, and what each format of the backup and the archive
// yields for it. Most formats fail on any given object, so errors are ignored.
func decompressed(object []byte) [][]byte {
	forms := [][]byte{object}
	add := func(form []byte, _ error) { forms = append(forms, form) }
	if r, err := gzip.NewReader(bytes.NewReader(object)); err == nil {
		add(io.ReadAll(r))
	}
	packed := [][]byte{object} // a chunk, and then the body of a segment
	_, rest, _ := bytes.Cut(object, []byte("\n"))
	if end := bytes.LastIndex(rest, []byte("\nsha256 ")); end > 0 {
		packed = append(packed, rest[:end])
	}
	for _, p := range packed {
		if p, ok := bytes.CutPrefix(p, []byte("d")); ok {
			add(io.ReadAll(flate.NewReader(bytes.NewReader(p))))
		}
		if p, ok := bytes.CutPrefix(p, []byte("s")); ok {
			add(snappy.Decode(nil, p))
		}
	}
	return forms
}
