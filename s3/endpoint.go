package s3

import "github.com/aws/aws-sdk-go-v2/aws"

// Endpoint returns the address of the store, whether it comes from the URL, the environment or a
// profile. It returns "" for Amazon S3. It is one of the optional methods of backup.Target.
func (b *bucket) Endpoint() string { return aws.ToString(b.client.Options().BaseEndpoint) }
