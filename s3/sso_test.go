package s3_test

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// An SSO session that has ended needs a login. One that cannot be refreshed for the moment does not.
func TestCredentials_SSOSession(t *testing.T) {
	const (
		ended       = `{"accessToken": "a", "expiresAt": "2000-01-01T00:00:00Z"}`
		refreshable = `{"accessToken": "a", "expiresAt": "2000-01-01T00:00:00Z", "clientId": "b", "clientSecret": "c", "refreshToken": "d"}`
		profile     = "[default]\nsso_session = work\nsso_account_id = 000000000000\nsso_role_name = games\n" +
			"[sso-session work]\nsso_region = eu-west-1\nsso_start_url = https://sso.example\n"
	)
	unexpected := func(_ http.ResponseWriter, r *http.Request) { t.Error("a request for", r.URL) }
	for name, c := range map[string]struct {
		token   string
		service http.HandlerFunc
		kind    error
	}{
		"ended":        {ended, unexpected, fs.ErrPermission},
		"broken token": {"{", unexpected, fs.ErrPermission},
		"revoked":      {refreshable, respond(400, "{}", "X-Amzn-Errortype", "InvalidGrantException"), fs.ErrPermission},
		"unavailable":  {refreshable, respond(503, "{}"), outage},
		"cut off":      {refreshable, respond(200, `{"accessT`), outage},
		"disconnects":  {refreshable, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, outage},
	} {
		t.Run(name, func(t *testing.T) {
			store, service, home := serve(t, unexpected), serve(t, c.service), t.TempDir()
			miniotest.Setenv(t, append(miniotest.Credentials{}.Env("AWS"), "HOME="+home, "USERPROFILE="+home,
				"AWS_CONFIG_FILE="+writeFile(t, profile), "AWS_MAX_ATTEMPTS=1",
				// The SDK does not apply AWS_ENDPOINT_URL to these clients.
				"AWS_ENDPOINT_URL_SSO="+service, "AWS_ENDPOINT_URL_SSO_OIDC="+service)...)
			path, err := ssocreds.StandardCachedTokenFilepath("work")
			require.NoError(t, err)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, []byte(c.token), 0o600))
			assertAllFail(t, at(t, miniotest.URL(store, "studio/games")), c.kind, `run "aws sso login"`)
		})
	}
}
