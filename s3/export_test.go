package s3

import (
	"testing"
	"time"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/liap-tui/savepoint/backup"
)

// ClientOptions returns the options of a target's client.
func ClientOptions(to backup.Target) awss3.Options { return to.(*bucket).client.Options() }

// LimitCredentialFetch sets the time limit for fetching credentials until the test ends.
func LimitCredentialFetch(t *testing.T, limit time.Duration) {
	before := credentialFetchTime
	credentialFetchTime = limit
	t.Cleanup(func() { credentialFetchTime = before })
}
