//go:build slow

package read_test

import (
	"log/slog"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// marketWithoutIDs stores one transaction for each word, a microsecond after the previous one. A
// letter is a machine that is created with that transaction. Its record has the transaction's ID
// only if the letter is in upper case.
func marketWithoutIDs(t *testing.T, script string) *market {
	var eng engine.Engine = faulty.NewMemory(faulty.KeepOpen())
	open := func() *market {
		m := &market{t: t}
		logger := slog.New(slog.NewTextHandler(&m.log, nil))
		kind := savepoint.Kind[trail]{Name: "trail", Events: savepoint.Events[trail]{"trodden": trodden{}}, Unrecorded: true}
		m.Store = dbtest.OpenKind(t, "", savepoint.Options{Engine: eng, Logger: logger, NoVerify: true}, kind)
		return m
	}
	require.NoError(t, open().DB().Close())
	for i, word := range strings.Fields(script) {
		for _, letter := range word {
			env := record.Envelope{Name: "trodden", Joint: true, Time: int64(i + 1), Payload: []byte{0x80}}
			if unicode.IsUpper(letter) {
				env.Transaction = record.Transaction{ID: uint64(i + 1), Machines: uint32(len(word)), Span: uint32(len(word))}
			}
			dbtest.StoreRecords(t, eng, 1, "trail", string(unicode.ToLower(letter)), []byte{0x80}, env)
		}
	}
	return open()
}

// Records without an ID belong together if they are adjacent and have one time.
func TestRecover_NamesSimultaneousSidesWithoutAnID(t *testing.T) {
	for script, want := range map[string]string{
		"xy ab vw":               "1 b",
		"xy bac vw":              "1 bc",
		"XY ab VW":               "1 b",
		"abcdefghijklmnopqrstuv": "1 bcdefghijklmnopqrstuv",
		"xy aB vw":               "1 b", // An earlier release has redacted one side.
		"xy Ab vw":               "1 b",
	} {
		assert.Equal(t, want, marketWithoutIDs(t, script).recover("a", 0), script)
	}
}

func TestRevertTo_RefusesOneOfTheSidesWithoutAnID(t *testing.T) {
	for _, script := range []string{"ab cd ef", "Ab cD eF"} {
		m := marketWithoutIDs(t, script)
		m.refused(m.each("ac", undoLast), "a", "trail/b")
		require.NoError(t, m.each("ef", undoLast))
	}
}
