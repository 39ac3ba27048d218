package miniotest

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"
)

// Client returns an S3 client with the administrator's credentials. It ignores the AWS environment
// variables.
func (s *Server) Client() *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint:     &s.Endpoint,
		Region:           Region,
		UsePathStyle:     true,
		Credentials:      Root,
		HTTPClient:       s.client,
		RetryMaxAttempts: 1,
	})
}

// CreateBucket creates empty buckets.
func (s *Server) CreateBucket(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := s.Client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
		require.NoError(t, err)
	}
}

// SetVersioning enables or suspends the versioning of a bucket.
func (s *Server) SetVersioning(t testing.TB, bucket string, enabled bool) {
	t.Helper()
	status := types.BucketVersioningStatusSuspended
	if enabled {
		status = types.BucketVersioningStatusEnabled
	}
	_, err := s.Client().PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket:                  &bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: status},
	})
	require.NoError(t, err)
}

// URL returns the s3:// URL for a location such as "bucket/prefix" on the server. Further
// parameters can be appended with "&".
func (s *Server) URL(location string) string { return URL(s.Endpoint, location) }

// URL is like Server.URL, but for any endpoint, such as a proxy in front of the server.
func URL(endpoint, location string) string { return "s3://" + location + "?endpoint=" + endpoint }
