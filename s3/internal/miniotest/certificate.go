package miniotest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// writeCertificate creates dir with a self-signed certificate for 127.0.0.1 and its key, under the
// names that MinIO expects. It returns the certificate's file and a configuration that trusts it.
func writeCertificate(t testing.TB, dir string) (string, *tls.Config) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	template.Subject.CommonName = "miniotest"
	public, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)

	require.NoError(t, os.Mkdir(dir, 0o700))
	file := filepath.Join(dir, "public.crt")
	public = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public})
	private = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	require.NoError(t, os.WriteFile(file, public, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "private.key"), private, 0o600))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(public)
	return file, &tls.Config{RootCAs: roots}
}
