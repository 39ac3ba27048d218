//go:build slow

package removal_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Ann and Bob join, an operator makes a repair, and the next version drops some fields. Ann's text
// starts with "secret".
func TestRedact_RepairWithDroppedFields(t *testing.T) {
	for name, c := range map[string]struct {
		set    []string // each is a command of its own; nil for a repair by an earlier release
		listed bool
		unseen bool // the callback changes nothing, because all of Ann's data is in dropped fields
	}{
		"copy":                     {set: []string{"Stats.Visits=3"}},
		"her field":                {set: []string{"Members[0].Mail=secret@c.example"}},
		"his field":                {set: []string{"Members[1].Mail=public@c.example"}},
		"map in her struct":        {set: []string{`Members[0].Friends={"secret friend":true}`}, listed: true},
		"new key":                  {set: []string{`Phones["secret friend"]=""`}, listed: true},
		"unseen, no paths":         {unseen: true},
		"her text in the game":     {set: []string{"Mail=" + annsMail}},
		"her entry":                {set: []string{`Phones={"ann":"secret phone"}`}},
		"new text in the game":     {set: []string{"Mail=secret@c.example"}, listed: true},
		"her text in a kept field": {set: []string{"Host=" + annsMail}, listed: true},
		"unseen, copy":             {set: []string{"Stats.Visits=3"}, unseen: true},
		"unseen, her field":        {set: []string{"Members[0].Mail=secret@c.example"}, unseen: true, listed: true},
		"unseen, removed key":      {set: []string{`Phones={"` + annsMail + `":""}`, `Phones["` + annsMail + `"]=(absent)`}, unseen: true},
	} {
		for how, kind := range eventClubs() {
			t.Run(name+"/"+how, func(t *testing.T) {
				long.OneIn(t, 5)
				path := dbtest.NewPath(t)
				run := func(kind cli.Option, args ...string) string {
					var out bytes.Buffer
					require.Zero(t, cli.Run(t.Context(), args, nil, &out, &out, kind), "%s", &out)
					return out.String()
				}
				dbtest.WithKind(t, path, savepoint.Options{}, clubKind1, func(s *savepoint.Store[club1]) {
					dbtest.AppendAll(t, s, "g", joined1{[]*member1{ann()}}, joined1{[]*member1{bob()}})
					if c.set == nil {
						dbtest.Must(t)(s.Save(t.Context(), "g", *members(ann(), bob()), savepoint.By("admin:kim"), savepoint.OriginAdmin))
					}
				})
				for _, assignment := range c.set {
					run(cli.Kind(clubKind1), "set", path, "g", assignment, "-yes", "-force")
				}
				var err error
				dbtest.WithKind(t, path, savepoint.Options{}, kind, func(s *savepoint.Store[club2]) {
					err = s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[club2]) error {
						if !c.unseen {
							r.Event = joined2{[]*member2{{Name: erased, Color: "red"}}}
						}
						return nil
					})
				})
				if c.listed {
					dbtest.AssertError(t, err, savepoint.ErrUnsupported, "record 3")
					return
				}
				require.NoError(t, err)
				stored := run(cli.Kind(kind), "export", path)
				assert.NotContains(t, stored, "secret")
				assert.Contains(t, stored, "public")
			})
		}
	}
}
