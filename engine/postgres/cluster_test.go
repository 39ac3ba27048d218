package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// cluster is a PostgreSQL server that the tests start on a loopback port.
type cluster struct {
	bin, dir string
	port     int
	options  string
}

var shared struct {
	once sync.Once
	*cluster
	err error
}

func TestMain(m *testing.M) {
	if path := os.Getenv(gameVariable); path != "" {
		serveGame(path)
		return
	}
	code := m.Run()
	if shared.cluster != nil {
		shared.remove()
	}
	os.RemoveAll(certificatesDir)
	os.Exit(code)
}

// Environment variables that select the server for all tests.
const (
	binVariable = "SAVEPOINT_POSTGRES_BIN" // the directory that contains initdb
	tlsVariable = "SAVEPOINT_POSTGRES_TLS" // if set, servers accept only TLS and clients use verify-full
)

// binaries returns the directory with PostgreSQL's programs, by default of the latest installed
// version. It returns "" if there is none.
func binaries() string {
	if dir := os.Getenv(binVariable); dir != "" {
		return dir
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	version := func(path string) int {
		n, _ := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(path))))
		return n
	}
	slices.SortFunc(found, func(a, b string) int { return version(b) - version(a) })
	if path, err := exec.LookPath("initdb"); err == nil {
		found = append(found, path)
	}
	if len(found) == 0 {
		return ""
	}
	return filepath.Dir(found[0])
}

// inMemory returns a parent directory for clusters in which syncs are free, if there is one.
func inMemory() string {
	const memory = "/dev/shm"
	if _, err := os.Stat(memory); err != nil {
		return os.TempDir()
	}
	return memory
}

// place returns an uninitialized cluster with a free port and a directory in parent.
func place(parent string) (*cluster, error) {
	dir, err := os.MkdirTemp(parent, "savepoint-postgres-")
	if err != nil {
		return nil, err
	}
	c := &cluster{bin: binaries(), dir: dir, options: "-c max_connections=300"}
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	c.port = l.Addr().(*net.TCPAddr).Port
	return c, c.empty()
}

func (c *cluster) data() string { return filepath.Join(c.dir, "data") }

// empty replaces the data directory with an empty one.
func (c *cluster) empty() error {
	if err := os.RemoveAll(c.data()); err != nil {
		return err
	}
	if err := os.Mkdir(c.data(), 0o700); err != nil {
		return err
	}
	return own(c.data())
}

// own makes the user postgres the owner of paths if the tests run as root, because the server does
// not run as root.
func own(paths ...string) error {
	if os.Getuid() != 0 {
		return nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	for _, path := range paths {
		err = errors.Join(err, os.Chown(path, uid, gid))
	}
	return err
}

// newCluster starts a server without databases. The caller stops it.
func newCluster(parent string) (*cluster, error) {
	c, err := place(parent)
	if err != nil {
		return nil, err
	}
	return c, c.create()
}

// create initializes the data directory and starts the server.
func (c *cluster) create() error {
	if err := c.run("initdb", "-U", "savepoint", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync", "-D", c.data()); err != nil {
		return err
	}
	if os.Getenv(tlsVariable) != "" {
		const rules = "hostssl all all 127.0.0.1/32 trust\nhostssl replication all 127.0.0.1/32 trust\n"
		if err := os.WriteFile(filepath.Join(c.data(), "pg_hba.conf"), []byte(rules), 0o600); err != nil {
			return err
		}
	}
	return c.start()
}

// run runs a PostgreSQL program, as the user postgres if the tests run as root.
func (c *cluster) run(program string, args ...string) error {
	cmd := exec.Command(filepath.Join(c.bin, program), args...)
	if os.Getuid() == 0 {
		cmd = exec.Command("runuser", append([]string{"-u", "postgres", "--", cmd.Path}, args...)...)
	}
	cmd.Dir = "/"
	log, err := os.CreateTemp(c.dir, program)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log // not a pipe: the server keeps it open
	if err := cmd.Run(); err != nil {
		text, _ := os.ReadFile(log.Name())
		return fmt.Errorf("%s: %w\n%s", program, err, text)
	}
	return nil
}

func (c *cluster) start() error {
	options := fmt.Sprintf("-c listen_addresses=127.0.0.1 -c port=%d -c unix_socket_directories= %s", c.port, c.options)
	if os.Getenv(tlsVariable) != "" {
		options += fmt.Sprintf(" -c ssl=on -c ssl_cert_file=%s -c ssl_key_file=%s", certificates().cert, certificates().key)
	}
	return c.run("pg_ctl", "-D", c.data(), "-l", filepath.Join(c.data(), "log"), "-w", "-t", "60", "-o", options, "start")
}

func (c *cluster) stop(mode string) error {
	return c.run("pg_ctl", "-D", c.data(), "-m", mode, "-w", "stop")
}

// remove stops the server and removes its data.
func (c *cluster) remove() {
	_ = c.stop("immediate")
	os.RemoveAll(c.dir)
}

func (c *cluster) address() string { return fmt.Sprintf("127.0.0.1:%d", c.port) }

// url returns the administrator's URL with additional settings.
func (c *cluster) url(settings string) string { return c.urlAs("savepoint", "postgres", settings) }

// urlAs returns the URL for a role and a database.
func (c *cluster) urlAs(role, database, settings string) string {
	return fmt.Sprintf("postgres://%s@%s/%s?%s%s", role, c.address(), database, security(), settings)
}

// security returns the TLS settings for a URL.
func security() string {
	if os.Getenv(tlsVariable) == "" {
		return "sslmode=disable"
	}
	return "sslmode=verify-full&sslrootcert=" + certificates().cert
}

// server returns the server that all tests use, or skips the test.
func server(t testing.TB) *cluster {
	t.Helper()
	if binaries() == "" {
		t.Skip("PostgreSQL is not installed: there is no initdb in PATH and in /usr/lib/postgresql")
	}
	shared.once.Do(func() { shared.cluster, shared.err = newCluster(inMemory()) })
	require.NoError(t, shared.err)
	return shared.cluster
}

var shards atomic.Int64

func newShard() string { return fmt.Sprintf("test-%d", shards.Add(1)) }

// open opens a shard on the shared test server.
func open(t testing.TB, o postgres.Options) engine.Engine {
	t.Helper()
	e, err := postgres.Open(context.Background(), server(t).url(""), o)
	require.NoError(t, err)
	return e
}

const leaseOfTests = time.Second
