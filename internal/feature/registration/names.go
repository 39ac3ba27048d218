package registration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// findNote determines a kind's stored name, which may be a former name, and returns its note.
func (c *checker) findNote(ctx context.Context, k *core.Kind) (n kindnote.Note, there bool, err error) {
	n, there, err = kindnote.Read(ctx, c.db.Kinds.Engine, k.Name)
	switch {
	case err != nil:
		return n, there, err
	case n.StoredAs != "":
		k.StoredName = n.StoredAs
	case len(k.FormerNames) > 0:
		if err := c.findFormer(ctx, k, n.Number); err != nil {
			return n, there, err
		}
	}
	if other := c.db.Kinds.FindStored(k.StoredName); other != nil {
		return n, there, &savepoint.KindError{
			Kind: k.Name,
			Problems: []string{fmt.Sprintf(
				"the machines stored under %q belong to the registered kind %q, because one name is a former name of the other: register only one of them, or remove the name from FormerNames",
				k.StoredName, other.Name)},
		}
	}
	if k.StoredName != k.Name {
		n, there, err = kindnote.Read(ctx, c.db.Kinds.Engine, k.StoredName)
	}
	return n, there, err
}

// findFormer chooses the stored name of a kind that has former names. It picks the name, current or
// former, under which the file has machines. It fails if there are several such names.
//
// number is the kind number that the file has for the current name, or 0 if it has none. If number
// is 0 and no name has machines, findFormer picks the latest former name, so that the previous
// build of the application can find the machines that this build creates.
func (c *checker) findFormer(ctx context.Context, k *core.Kind, number uint32) error {
	counts, err := c.db.Kinds.Engine.Counts(ctx)
	if err != nil {
		return err
	}
	machines := map[uint32]int64{}
	for _, count := range counts {
		machines[count.Kind] += count.Machines
	}
	delete(machines, 0) // corrupt heads, whose kind is unknown
	found := map[string]int64{}
	if n := machines[number]; n > 0 {
		found[k.Name] = n
	}
	for _, name := range k.FormerNames {
		n, _, err := kindnote.Read(ctx, c.db.Kinds.Engine, name)
		if err == nil && n.StoredAs != "" {
			name = n.StoredAs
			n, _, err = kindnote.Read(ctx, c.db.Kinds.Engine, name)
		}
		if err != nil {
			return err
		}
		if machines[n.Number] > 0 {
			found[name] = machines[n.Number]
		}
	}
	if len(found) > 1 {
		var each []string
		for _, name := range slices.Sorted(maps.Keys(found)) {
			each = append(each, fmt.Sprintf("%d under %q", found[name], name))
		}
		return &savepoint.KindError{
			Kind:     k.Name,
			Mismatch: true,
			Problems: []string{fmt.Sprintf(
				"the database has machines under several of its names, %s: register each name as a kind without FormerNames, and move or purge the machines of all but one",
				strings.Join(each, ", "))},
		}
	}
	if len(found) == 0 && number == 0 {
		k.StoredName = k.FormerNames[len(k.FormerNames)-1]
	}
	for name := range found {
		k.StoredName = name
	}
	return nil
}

// noteRenamed records the stored name of a renamed kind, so that the kind can later be found
// without Kind.FormerNames.
func (c *checker) noteRenamed(ctx context.Context, k *core.Kind) error {
	if k.StoredName == k.Name {
		return nil
	}
	n, _, err := kindnote.Read(ctx, c.db.Kinds.Engine, k.Name)
	if err != nil || n.StoredAs == k.StoredName {
		return err
	}
	c.db.Log.Info("a kind was renamed", "kind", k.Name, "stored as", k.StoredName)
	return kindnote.WriteRenamed(ctx, c.db.Notes, k.Name, k.StoredName)
}
