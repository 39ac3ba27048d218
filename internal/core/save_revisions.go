package core

import (
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

const timestampName = "2006-01-02T15:04:05.000000Z"

// revisionName returns the name for a revision that saves enc at time now. last is the name of the
// latest revision, and before is the state that enc replaces.
func revisionName(k *Kind, last string, now int64, before any, enc []byte) (string, error) {
	switch k.revisions {
	case savepoint.SemanticRevisions:
		return semanticName(k.Version.Major, last, before, enc)
	case savepoint.TimestampRevisions:
		at := TimeOf(now)
		if latest, err := time.Parse(timestampName, last); err == nil && !at.After(latest) {
			at = latest.Add(time.Microsecond)
		}
		return at.Format(timestampName), nil
	case savepoint.HashedRevisions:
		doc, err := codec.Document(enc)
		if err != nil {
			return "", fmt.Errorf("convert the state to a document: %w", err)
		}
		return fmt.Sprintf("%.16x", codec.SumDocuments(doc)), nil
	}
	return "", nil
}

// semanticName returns the revision name that follows last under SemanticRevisions. It raises the
// patch number if the state has the same keys as before, and otherwise the minor number. A new
// major version of the kind starts again at major.0.0.
func semanticName(major uint16, last string, before any, enc []byte) (string, error) {
	var m, minor, patch uint
	if n, _ := fmt.Sscanf(last, "%d.%d.%d", &m, &minor, &patch); n != 3 || m != uint(major) {
		return fmt.Sprintf("%d.0.0", major), nil
	}
	was, err := codec.Normalize(before)
	if err != nil {
		return "", fmt.Errorf("convert the previous state to a document: %w", err)
	}
	is, err := codec.Document(enc)
	if err != nil {
		return "", fmt.Errorf("convert the state to a document: %w", err)
	}
	if sameKeys(was, is) {
		return fmt.Sprintf("%d.%d.%d", major, minor, patch+1), nil
	}
	return fmt.Sprintf("%d.%d.0", major, minor+1), nil
}

// sameKeys reports whether two documents have the same keys in all their maps. Maps
// inside lists are not compared.
func sameKeys(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		if b, ok := b.(map[string]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[int64]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[int64]any:
		if b, ok := b.(map[int64]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[string]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[uint64]any:
		b, ok := b.(map[uint64]any)
		return ok && sameKeysIn(a, b)
	}
	switch b.(type) {
	case map[string]any, map[int64]any, map[uint64]any:
		return false
	}
	return true
}

func sameKeysIn[K comparable](a, b map[K]any) bool {
	if len(a) != len(b) {
		return false
	}
	for k, v := range a {
		if w, there := b[k]; !there || !sameKeys(v, w) {
			return false
		}
	}
	return true
}
