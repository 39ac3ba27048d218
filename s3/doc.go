// Package s3 stores a backup, an archive or a key store in Amazon S3 or a compatible object store.
// It is a separate module, so only programs that import it depend on the AWS SDK. A blank import
// registers the scheme s3 for BACKUP_URL and KEY_STORE_URL:
//
//	import _ "github.com/liap-tui/savepoint/s3"
//
// A URL names a bucket and an optional prefix:
//
//	s3://studio/games
//	s3://studio/games?endpoint=https://store.example&region=auto
//	s3://studio-keys/games?credentials=KEYS
//
// It accepts these parameters:
//
//	endpoint     the object store's address; default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or Amazon S3
//	region       default: AWS_REGION, the profile's region, or us-east-1
//	style        "path" puts the bucket in the path of each request, "host" in the host name;
//	             default: "path" if an endpoint is set
//	credentials  a prefix for environment variables: with credentials=KEYS, the credentials are
//	             KEYS_ACCESS_KEY_ID, KEYS_SECRET_ACCESS_KEY and KEYS_SESSION_TOKEN
//
// Without the parameter credentials, the SDK's default chain applies: AWS_ACCESS_KEY_ID and
// AWS_SECRET_ACCESS_KEY, a profile, or the role of the pod, task or instance. A URL that contains a
// credential is rejected. AWS_CA_BUNDLE names a file of certificates to trust instead of the
// system's. For other settings, pass your own client to [New].
//
// # Errors
//
// Errors never contain credentials. They match
//
//   - [io/fs.ErrNotExist] only if the object store reports that the object is missing;
//   - [io/fs.ErrPermission] if credentials are missing or rejected, or lack a permission;
//   - [io/fs.ErrInvalid] for another wrong setting, such as the bucket, region or endpoint;
//   - [errors.ErrUnsupported] if the object store lacks conditional writes or cannot report whether
//     it keeps deleted objects.
//
// Any other error counts as a temporary outage. This package does not retry after one; package
// backup does. A proxy in front of the object store must report an outage as 502 or 503, because
// 404 looks like a wrong endpoint.
package s3
