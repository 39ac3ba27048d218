package migration

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// Check implements CheckMigration of the root package. It returns an error if m is invalid, if Up
// or Down fails or is not deterministic for the document d, or if Down does not restore d.
func Check(m upcast.Migration, d savepoint.Doc) error {
	if p := m.Problem(); p != "" {
		return fmt.Errorf("%s: %s", &m, p)
	}
	if m.Up == nil { // Rename or Drop alone
		return nil
	}
	b, err := codec.Marshal(d)
	if err != nil {
		return fmt.Errorf("%s: encode document: %w", &m, err)
	}
	up, err := twice(&m, b, (*upcast.Migration).CallUp)
	if err != nil {
		return fmt.Errorf("%s: up: %w", &m, err)
	}
	if m.Down == nil {
		return nil
	}
	down, err := twice(&m, up, (*upcast.Migration).CallDown)
	if err != nil {
		return fmt.Errorf("%s: down: %w", &m, err)
	}
	if how := compare.Documents(b, down); len(how) > 0 {
		return fmt.Errorf("%s: Up followed by Down does not restore the document: %s",
			&m, strings.Join(how, "; "))
	}
	return nil
}

// twice calls Up or Down two times and returns the result, or an error if the two results differ.
func twice(m *upcast.Migration, b []byte, way func(*upcast.Migration, savepoint.Doc) (savepoint.Doc, error)) (out []byte, err error) {
	for range 2 {
		d, err := core.DecodeDoc(b)
		if err == nil {
			d, err = way(m, d)
		}
		if err != nil {
			return nil, err
		}
		again, err := codec.Marshal(d)
		if err != nil {
			return nil, err
		}
		if out == nil {
			out = again
		} else if how := compare.Documents(out, again); len(how) > 0 {
			return nil, fmt.Errorf("the migration is not deterministic: %s", strings.Join(how, "; "))
		}
	}
	return out, nil
}
