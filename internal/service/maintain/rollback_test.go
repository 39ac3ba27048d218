package maintain

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// correct restarts the database, and returns the machines that CorrectPhases then corrects.
func (f *fake) correct() []string {
	f.restart(Env{})
	require.NoError(f.t, f.kind.CorrectPhases(f.t.Context()))
	return distinct(f.after(0))
}

func TestCorrectPhases_FindsTheMachinesOfEachRollback(t *testing.T) {
	eachDatabase(t, func(t *testing.T, f *fake, size int) {
		all := f.finished(size)
		for _, ids := range [][]string{all, all[size-1:], all[:1]} {
			f.write(newer, ids...)
			assert.Equal(t, ids, f.correct())
			f.write(over, ids...)
			assert.Empty(t, f.correct())
		}
	})
}

func TestCorrectPhases_LargeKindDoesNotReadAllHeadsAgain(t *testing.T) {
	for _, c := range []config{{}, {snapshotOnly: true}} {
		withFake(t, c, func(t *testing.T, f *fake) {
			f.finished(slice)
			f.correct()
			f.writeOthers(3)
			f.engine.Inject(faulty.Fault{Scan: func(faulty.Scan) error { return errBroken }})
			assert.Empty(t, f.correct())
		})
	}
}

func TestCorrectPhases_FindsAMachineWhoseRecordsAreGone(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		id := f.finished(slice)[3]
		f.correct()
		key, h := record.MachineKey("game", id), record.Head{Version: 1, Phase: newer, Base: 2}
		f.commit(engine.Write{Machine: key, Kind: 1, Schema: 1, Phase: newer, Expect: 1, Seq: 2, TrimTo: 2,
			Head: h.Append(nil, key), Events: []engine.Event{{Bytes: []byte("event")}}})
		assert.Equal(t, []string{id}, f.correct())
	})
}

func TestCorrectPhases_RepeatsAFailedMachineAtTheNextStart(t *testing.T) {
	withFake(t, config{}, func(t *testing.T, f *fake) {
		all := f.finished(slice)
		f.write(newer, all[0], all[slice-1])
		f.failOnce(all[0], errBroken)
		require.ErrorIs(t, f.kind.CorrectPhases(t.Context()), errBroken)
		assert.Equal(t, all[slice-1:], f.after(0))
		f.write(over, all[slice-1])
		assert.Equal(t, all[:1], f.correct())
	})
}
