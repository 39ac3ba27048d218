package admin

import (
	"fmt"
	"io/fs"
	"os"

	"github.com/liap-tui/savepoint/engine"
)

// openProof returns the proof that the client may write the database file. what names the operation
// that needs it, such as "a repair".
func openProof(file, what string) (*os.File, error) {
	if !canProve {
		return nil, fmt.Errorf("%w: a running server cannot make %s on this operating system: stop it first", engine.ErrUnsupported, what)
	}
	proof, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%s requires write access to the file: %w", what, err)
	}
	return proof, nil
}

// checkProof returns an error unless the client of q may write the database file. Access to the
// socket is not enough: it survives a read-only mount of its directory.
func (s *Server) checkProof(q *request, what string) error {
	defer q.proof.Close() // The engine takes a file that stays open for one that is being copied.
	if !canWrite(q.proof, s.file) {
		return fmt.Errorf("%w: %s requires write access to %s", fs.ErrPermission, what, s.file)
	}
	return nil
}
