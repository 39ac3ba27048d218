// Package miniotest runs MinIO for tests, on the loopback interface and with made-up credentials.
package miniotest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Region is the region of every server.
const Region = "us-east-1"

// A Server is a MinIO process with its own data. It is killed when the test ends.
type Server struct {
	// Endpoint is the server's address, such as http://127.0.0.1:40123.
	Endpoint string
	// CABundle is the file that contains the server's certificate, or "" without TLS.
	CABundle string

	program, dir, address string
	client                *http.Client
	process               *os.Process
	exited                chan struct{}
}

// Start starts a server without buckets. It skips the test if MinIO is not installed.
func Start(t testing.TB) *Server {
	t.Helper()
	return start(t, false)
}

// StartTLS is like Start, but the server uses TLS with a new self-signed certificate.
func StartTLS(t testing.TB) *Server {
	t.Helper()
	return start(t, true)
}

func start(t testing.TB, secure bool) *Server {
	t.Helper()
	program, err := exec.LookPath("minio")
	if err != nil {
		t.Skip("MinIO is not installed: there is no minio in PATH (conda-forge calls it minio-server)")
	}
	transport, scheme := &http.Transport{}, "http"
	s := &Server{program: program, dir: t.TempDir(), client: &http.Client{Transport: transport}}
	if secure {
		scheme = "https"
		s.CABundle, transport.TLSClientConfig = writeCertificate(t, filepath.Join(s.dir, "certs"))
	}
	t.Cleanup(s.Stop)
	// Another process can take the free port before the server listens on it.
	for range 3 {
		s.address = freeAddress(t)
		s.Endpoint = scheme + "://" + s.address
		if err = s.run(); err == nil {
			break
		}
	}
	require.NoError(t, err)
	return s
}

func freeAddress(t testing.TB) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	return l.Addr().String()
}

// Stop kills the server and waits until it has exited. Its data is kept for Restart.
func (s *Server) Stop() {
	if s.process != nil {
		_ = s.process.Kill() // it may have exited already
		<-s.exited
		s.process = nil
		s.client.CloseIdleConnections()
	}
}

// Restart starts the server again at the same address, after stopping it if necessary.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Stop()
	require.NoError(t, s.run())
}

// run starts the process and waits until it serves requests.
func (s *Server) run() error {
	log, err := os.Create(filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(s.program, "server", "--quiet", "--address", s.address,
		"--certs-dir", filepath.Join(s.dir, "certs"), filepath.Join(s.dir, "data"))
	cmd.Env = []string{
		"HOME=" + s.dir,
		"MINIO_ROOT_USER=" + Root.ID,
		"MINIO_ROOT_PASSWORD=" + Root.Secret,
		"MINIO_SITE_REGION=" + Region,
		"MINIO_BROWSER=off",
		"MINIO_UPDATE=off",
		"MINIO_CALLHOME_ENABLE=off",
		"MINIO_CI_CD=on", // allocates less memory
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = dieWithParent()
	started, exited := make(chan error), make(chan struct{})
	go func() {
		defer close(exited)
		runtime.LockOSThread() // the parent in dieWithParent is this thread
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // it exits only when killed
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	s.process, s.exited = cmd.Process, exited
	if err := s.awaitReady(); err != nil {
		s.Stop()
		text, _ := os.ReadFile(log.Name())
		return fmt.Errorf("minio: %w\n%s", err, text)
	}
	return nil
}

// awaitReady waits until the server issues credentials, which it can do only after it has started
// both its storage and its IAM system.
func (s *Server) awaitReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for {
		_, err := s.assumeRole(ctx, nil)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-s.exited:
			return fmt.Errorf("exited during startup: %w", err)
		case <-time.After(25 * time.Millisecond):
		}
	}
}
