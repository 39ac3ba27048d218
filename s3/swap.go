package s3

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/liap-tui/savepoint/backup"
)

var _ backup.Swapper = (*bucket)(nil)

// Read implements [backup.Swapper]. The version is the object's ETag.
func (b *bucket) Read(ctx context.Context, name string) (data []byte, version string, err error) {
	object, err := b.get(ctx, name)
	if err != nil {
		return nil, "", err
	}
	defer object.Body.Close()
	if data, err = io.ReadAll(object.Body); err != nil {
		return nil, "", err
	}
	if version, err = b.version(object.ETag); err != nil {
		return nil, "", err
	}
	return data, version, nil
}

// Swap implements [backup.Swapper] with a conditional write.
func (b *bucket) Swap(ctx context.Context, name, version string, data []byte) (string, error) {
	input := b.putInput(name, data)
	if version == "" {
		input.IfNoneMatch = aws.String("*")
	} else {
		input.IfMatch = &version
	}
	stored, err := call(ctx, b.begin(opSwap), b.client.PutObject, input)
	if err != nil {
		return "", err
	}
	return b.version(stored.ETag)
}

// version returns an ETag in the strong, quoted form that If-Match requires. Some stores omit the
// quotes, and some proxies mark the ETag as weak.
func (b *bucket) version(etag *string) (string, error) {
	tag := strings.Trim(strings.TrimPrefix(aws.ToString(etag), "W/"), `"`)
	if tag == "" {
		return "", failf(errors.ErrUnsupported,
			"the store that hosts %s returns no ETag, which conditional writes require", b)
	}
	return `"` + tag + `"`, nil
}
