package offsite

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// endpointsNote completes backupURLNote and keyStoreURLNote. Those store only a location.
var endpointsNote = notes.Declare[endpoints](notes.Spec{Name: record.NoteEndpoints, What: "the endpoints of the backup and the key store", IfCorrupt: notes.Fail})

type endpoints struct{ Backup, KeyStore address }

// An address is the identity of a location. Buckets of the same name in two object stores are
// different locations. The region, the credentials and the style of requests only say how to reach
// one.
type address struct {
	Location string // the URL without its parameters
	Endpoint string // see canonicalEndpoint
}

// addressOf returns the address that a URL names. If the URL has no endpoint, the target may have
// one from the environment. target is nil if the URL has not been opened.
func addressOf(rawURL string, target backup.Target) address {
	var endpoint string
	if u, err := url.Parse(rawURL); err == nil {
		endpoint = u.Query().Get("endpoint")
	}
	if endpoint == "" && target == nil {
		target, _ = backup.At(rawURL) // Locate has reported any error.
	}
	if t, ok := target.(interface{ Endpoint() string }); ok && endpoint == "" {
		endpoint = t.Endpoint()
	}
	return address{Location(rawURL), canonicalEndpoint(endpoint)}
}

// address returns the address of the backup.
func (s *Site) address() address { return addressOf(s.opt.URL, s.target) }

// amazon matches the public endpoints of Amazon S3. They share one set of bucket names, except for
// those of GovCloud.
var amazon = regexp.MustCompile(`^s3(-fips|-accelerate)?(\.dualstack)?([.-][a-z]{2}(-[a-z]+)+-\d+)?\.amazonaws\.com$`)

// canonicalEndpoint returns the host, port and path of an endpoint, in one spelling. It returns ""
// for Amazon S3, which is the default. The result never contains credentials.
func canonicalEndpoint(endpoint string) string {
	scheme, rest, ok := strings.Cut(endpoint, "://")
	if !ok {
		rest = endpoint
	}
	host, path, _ := strings.Cut(Location(rest[strings.LastIndexByte(rest, '@')+1:]), "/")
	port := ":443"
	if strings.EqualFold(scheme, "http") {
		port = ":80"
	}
	host = strings.TrimSuffix(strings.ToLower(host), port)
	if amazon.MatchString(host) && !strings.Contains(host, "us-gov-") {
		return ""
	}
	return strings.TrimSuffix(host+"/"+path, "/")
}

// recordedAddress returns the address that a file has recorded, given the location in its note for
// a URL and the entry of endpointsNote. If an earlier release recorded the location, its endpoint
// is unknown, and is taken to be that of now.
func recordedAddress(location []byte, entry, now address) address {
	switch string(location) {
	case entry.Location:
		return entry
	case now.Location:
		return now
	}
	return address{Location: string(location)}
}

// String returns the address for messages.
func (a address) String() string {
	if a.Endpoint == "" {
		return a.Location
	}
	return a.Location + " at " + a.Endpoint
}
