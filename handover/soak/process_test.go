//go:build unix

package soak_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/stretchr/testify/require"
)

// A process is a game server that the test has started.
type process struct {
	release
	cmd     *exec.Cmd
	logPath string
	exited  chan struct{}
}

// launch starts a release. The process ends with the test at the latest.
func (s *soak) launch(r release) *process {
	t := s.t
	binary, err := os.Executable()
	require.NoError(t, err)
	text, err := json.Marshal(r)
	require.NoError(t, err)
	p := &process{r, exec.Command(binary), filepath.Join(s.dir, fmt.Sprint(r.Number, ".log")), make(chan struct{})}
	output, err := os.Create(p.logPath)
	require.NoError(t, err)
	defer output.Close()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = s.dir, output, output
	p.cmd.Env = append(os.Environ(), releaseVariable+"="+string(text), "BACKUP_URL="+s.backupURL(), "ENCRYPTION_KEY_FILE="+s.keyPath())
	_, err = p.cmd.StdinPipe() // The server exits if the pipe is closed, as when the test is killed.
	require.NoError(t, err)
	require.NoError(t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // The result is in ProcessState.
		close(p.exited)
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // Normally it has exited.
		<-p.exited
	})
	s.processes = append(s.processes, p)
	return p
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

func (p *process) output() string {
	b, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}
