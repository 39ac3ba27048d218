package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
)

// vacuum executes the call "vacuum".
func (s *Server) vacuum(ctx context.Context, q *request, w *frameWriter) (engine.VacuumReport, error) {
	if err := s.checkProof(q, "a vacuum"); err != nil {
		return engine.VacuumReport{}, err
	}
	if err := w.send(&frame{}, true); err != nil { // The client can now close its proof.
		return engine.VacuumReport{}, err
	}
	return s.db.Vacuum(ctx)
}

// Vacuum implements [engine.File]. It makes the server call savepoint.DB.Vacuum. The rate is
// ignored, because the server uses its own options.
func (c *Client) Vacuum(ctx context.Context, _ int64) (_ engine.VacuumReport, err error) {
	q := &request{Call: "vacuum"}
	if q.proof, err = openProof(c.file, "a vacuum"); err != nil {
		return engine.VacuumReport{}, err
	}
	defer q.proof.Close()
	begun := false
	v, err := c.call(ctx, q, func(*frame) error {
		begun = true
		q.proof.Close()
		return nil
	})
	report, answered := v.(engine.VacuumReport)
	switch {
	case !answered && err == nil:
		err = fmt.Errorf("%w: vacuum returned %T", engine.ErrContract, v)
	case !begun && errors.Is(err, engine.ErrUnsupported):
		err = fmt.Errorf("%w: the server has an older release of savepoint: stop it first", err)
	}
	return report, err
}
