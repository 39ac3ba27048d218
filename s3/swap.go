package s3

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/liap-tui/savepoint/backup"
)

// Read implements [backup.Target]. The version is the object's ETag.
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

// Swap implements [backup.Target] with a conditional write.
//
// HTTP requires quotes around the ETag in If-Match, but Ceph and the object stores built on it
// match only an ETag without them. So if the object store rejects the write although the object
// still has the version, Swap tries the other form, and uses it first from then on. An object store
// might ignore a condition that it considers malformed, and a read can be outdated. So once quotes
// have worked, as they do in the probe at startup, Swap never omits them.
func (b *bucket) Swap(ctx context.Context, name, version string, data []byte) (string, error) {
	if version == "" || b.quoted.Load() {
		return b.putIf(ctx, name, version, data)
	}
	first := b.unquoted.Load()
	for _, unquoted := range []bool{first, !first} {
		etag := version
		if unquoted {
			etag = strings.Trim(version, `"`)
		}
		stored, err := b.putIf(ctx, name, etag, data)
		switch {
		case err == nil && unquoted:
			b.unquoted.Store(true)
		case err == nil:
			b.quoted.Store(true)
		}
		if !errors.Is(err, backup.ErrChanged) {
			return stored, err
		}
		switch _, current, readErr := b.Read(ctx, name); {
		case readErr != nil && !errors.Is(readErr, fs.ErrNotExist):
			return "", readErr
		case current != version:
			return "", err
		}
	}
	return "", failf(errors.ErrUnsupported,
		"the object store that hosts %s rejects conditional writes even if the object has the expected ETag", b)
}

// putIf stores an object if it has the given ETag or, if that is empty, if it does not exist.
func (b *bucket) putIf(ctx context.Context, name, etag string, data []byte) (version string, err error) {
	input := b.putInput(name, data)
	if etag == "" {
		input.IfNoneMatch = aws.String("*")
	} else {
		input.IfMatch = &etag
	}
	stored, err := call(ctx, b.begin(opSwap), b.client.PutObject, input)
	if err != nil {
		return "", err
	}
	return b.version(stored.ETag)
}

// version returns an ETag in its strong, quoted form. Some object stores omit the quotes, and some
// proxies mark the ETag as weak.
func (b *bucket) version(etag *string) (string, error) {
	tag := strings.Trim(strings.TrimPrefix(aws.ToString(etag), "W/"), `"`)
	if tag == "" {
		return "", failf(errors.ErrUnsupported,
			"the object store that hosts %s returns no ETag, which conditional writes require", b)
	}
	return `"` + tag + `"`, nil
}
