package s3

import (
	"context"
	"strings"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

// Endpoint returns the address of the object store, whether it comes from the URL, the environment
// or a profile. It is one of the optional methods of backup.Target.
//
// It returns "" for the ordinary regions of Amazon S3, in which a bucket's name is unique. Other
// partitions of AWS, such as China and GovCloud, may have another bucket of the same name.
func (b *bucket) Endpoint() string {
	o := b.client.Options()
	if o.BaseEndpoint != nil {
		return *o.BaseEndpoint
	}
	// The resolver sends no request.
	e, err := o.EndpointResolverV2.ResolveEndpoint(context.Background(), awss3.EndpointParameters{Region: &o.Region})
	if err != nil || (strings.HasSuffix(e.URI.Host, ".amazonaws.com") && !strings.HasPrefix(o.Region, "us-gov-")) {
		return ""
	}
	return e.URI.String()
}
