package etcdtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/server/v3/embed"
)

// memberVariable makes the test binary run as a cluster member. Its value is the configuration.
const memberVariable = "SAVEPOINT_ETCD_MEMBER"

// member is a cluster member that runs in its own process, so that it can be killed.
type member struct {
	Name, Dir    string
	Client, Peer url.URL
	Peers        string
	process      *exec.Cmd
}

// runMember runs a member until the parent process closes its standard input.
func runMember(config string) error {
	var m member
	if err := json.Unmarshal([]byte(config), &m); err != nil {
		return err
	}
	cfg := memberConfig(m.Name, m.Dir, m.Client, m.Peer)
	cfg.InitialCluster = m.Peers
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	return <-e.Err()
}

// startMembers starts a cluster of processes that sync their files.
func startMembers(t testing.TB, size int) (members []*member) {
	t.Helper()
	var peers []string
	for i := range size {
		m := &member{Name: fmt.Sprint("m", i), Dir: t.TempDir(), Client: freeURL(), Peer: freeURL()}
		peers = append(peers, m.Name+"="+m.Peer.String())
		members = append(members, m)
	}
	for _, m := range members {
		m.Peers = strings.Join(peers, ",")
		m.start(t)
		t.Cleanup(m.kill)
	}
	return members
}

func (m *member) start(t testing.TB) {
	t.Helper()
	config, err := json.Marshal(m)
	require.NoError(t, err)
	m.process = exec.Command(os.Args[0])
	m.process.Env = append(os.Environ(), memberVariable+"="+string(config))
	_, err = m.process.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, m.process.Start())
}

// kill stops the process immediately, like kill -9.
func (m *member) kill() {
	if m.process != nil {
		_ = m.process.Process.Kill()
		_ = m.process.Wait()
		m.process = nil
	}
}

func addrsOf(members []*member) (addrs []string) {
	for _, m := range members {
		addrs = append(addrs, m.Client.Host)
	}
	return addrs
}
