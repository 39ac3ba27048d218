package s3

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEndpoint_FromEnvironment(t *testing.T) {
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_ENDPOINT_URL", "")
	for _, endpoint := range []string{"", "http://127.0.0.1:9000"} {
		t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
		target, err := open("s3://studio/games") // This sends no request.
		require.NoError(t, err)
		assert.Equal(t, endpoint, target.(interface{ Endpoint() string }).Endpoint())
	}
}

func TestEndpoint_FromProfileOrRegion(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	t.Setenv("AWS_CONFIG_FILE", config)
	for _, name := range []string{"AWS_PROFILE", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "") // restores it afterwards
		require.NoError(t, os.Unsetenv(name))
	}
	const local = "endpoint_url = http://127.0.0.1:9000\n"
	for _, c := range []struct{ region, profile, want string }{
		{"eu-west-1", "", ""},
		{"cn-north-1", "", "https://s3.cn-north-1.amazonaws.com.cn"},
		{"us-gov-west-1", "", "https://s3.us-gov-west-1.amazonaws.com"},
		{"cn-north-1", local, "http://127.0.0.1:9000"},
		{"eu-west-1", "services = own\n[services own]\ns3 =\n  " + local, "http://127.0.0.1:9000"},
		{"eu-west-1", local + "ignore_configured_endpoint_urls = true\n", ""},
	} {
		require.NoError(t, os.WriteFile(config, []byte("[default]\n"+c.profile), 0o600))
		target, err := open("s3://studio/games?region=" + c.region) // This sends no request.
		require.NoError(t, err)
		assert.Equal(t, c.want, target.(interface{ Endpoint() string }).Endpoint(), c)
	}
}
