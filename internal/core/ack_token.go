package core

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// token returns the InDoubtError.Token by which the public DB.Outcome identifies a write. The token
// encodes the machine's engine key, its seq after the write (0 after a purge) and digest, which is
// the result of digestAfter. If digest is zero, the token is empty.
func token(key string, seq uint64, digest record.Digest) string {
	if digest == (record.Digest{}) {
		return ""
	}
	return fmt.Sprintf("%s.%d.%s", hex.EncodeToString([]byte(key)), seq, hex.EncodeToString(digest[:]))
}

// digestAfter returns the value that later proves whether a write was stored: the digest of the
// machine's records after the write, taken from its head h. It is zero for a write that adds no
// record. A purge uses PurgeDigest instead.
func digestAfter(w *engine.Write, h *record.Head) record.Digest {
	if w.Expect == w.Seq {
		return record.Digest{}
	}
	return h.Digest
}

// PurgeDigest returns a stand-in digest for a purge of the machine with the given number.
func PurgeDigest(number uint64) (digest record.Digest) {
	binary.BigEndian.PutUint64(digest[:], number)
	return digest
}

// ParseToken reverses the function token. It returns an error for a malformed token.
func ParseToken(token string) (key string, seq uint64, digest [16]byte, err error) {
	bad := errors.New("invalid token: pass the Token of an InDoubtError")
	part := strings.Split(token, ".")
	if len(part) != 3 {
		return "", 0, digest, bad
	}
	k, err := hex.DecodeString(part[0])
	if _, _, isKey := SplitKey(string(k)); err != nil || !isKey {
		return "", 0, digest, bad
	}
	seq, err = strconv.ParseUint(part[1], 10, 64)
	if err != nil {
		return "", 0, digest, bad
	}
	d, err := hex.DecodeString(part[2])
	if err != nil || len(d) != len(digest) {
		return "", 0, digest, bad
	}
	return string(k), seq, [16]byte(d), nil
}
