package s3

import (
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
