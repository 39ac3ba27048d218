package term

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A lossyCounter counts writes, and loses some of them if they overlap.
type lossyCounter struct{ writes int }

func (c *lossyCounter) Write(b []byte) (int, error) {
	before := c.writes
	runtime.Gosched()
	c.writes = before + 1
	return len(b), nil
}

func TestSerialize(t *testing.T) {
	var both lossyCounter
	out, errs := Serialize(&both, &both)
	var writers sync.WaitGroup
	for _, w := range []io.Writer{out, errs, errs} {
		writers.Go(func() {
			for range 100 {
				fmt.Fprintln(w)
			}
		})
	}
	writers.Wait()
	assert.Equal(t, 300, both.writes)

	stdout := new(bytes.Buffer)
	out, _ = Serialize(stdout, &both)
	assert.Same(t, stdout, out, "a blocked stdout must not hold up stderr")
	_, errs = Serialize(stdout, os.Stderr)
	assert.Same(t, os.Stderr, errs)
}
