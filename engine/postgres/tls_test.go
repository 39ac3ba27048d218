package postgres_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/postgres"
)

// certificateFiles are the paths of a server's certificate and key, and of an unrelated
// certificate.
type certificateFiles struct{ cert, key, other string }

var certificatesDir string // removed by TestMain

// certificates creates the files that all servers of the tests use.
var certificates = sync.OnceValue(func() (f certificateFiles) {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	dir, err := os.MkdirTemp("", "savepoint-certificates-")
	check(err)
	certificatesDir = dir
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(dir, name)
		check(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	for _, name := range []string{"other.crt", "server.crt"} {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		check(err)
		c := x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 7),
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, &c, &c, private.Public(), private)
		check(err)
		f.other, f.cert = f.cert, write(name, "CERTIFICATE", der)
		der, err = x509.MarshalECPrivateKey(private)
		check(err)
		f.key = write("server.key", "EC PRIVATE KEY", der)
	}
	check(own(dir, f.cert, f.key))
	return f
})

// TestTLS opens a shard over TLS, as configured in the URL.
func TestTLS(t *testing.T) {
	c, admin := server(t), administrator(t)
	cert, key, other := certificates().cert, certificates().key, certificates().other
	set := func(all ...string) {
		for _, sql := range append(all, "SELECT pg_reload_conf()") {
			_, err := admin.Exec(context.Background(), sql)
			require.NoError(t, err)
		}
	}
	set("ALTER SYSTEM SET ssl_cert_file = '"+cert+"'", "ALTER SYSTEM SET ssl_key_file = '"+key+"'", "ALTER SYSTEM SET ssl = on")
	defer set("ALTER SYSTEM RESET ssl")
	url := "postgres://savepoint@" + c.address() + "/postgres?sslmode=verify-full&sslrootcert="
	shard := newShard()
	require.Eventually(t, func() bool { // the server reloads its settings
		e, err := postgres.Open(t.Context(), url+cert, postgres.Options{Shard: shard})
		if err != nil {
			return false
		}
		defer e.Close()
		var encrypted int
		require.NoError(t, admin.QueryRow(t.Context(), `SELECT count(*) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE ssl AND application_name LIKE 'savepoint %'`).Scan(&encrypted))
		return encrypted == 1
	}, time.Minute, 10*time.Millisecond)
	_, err := postgres.Open(t.Context(), url+other, postgres.Options{Shard: shard})
	require.ErrorContains(t, err, "certificate")
}
