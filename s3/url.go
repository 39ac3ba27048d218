package s3

import (
	"io/fs"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// A location is a parsed s3:// URL. Parameters that are not in the URL are empty.
type location struct {
	bucket, prefix                       string
	endpoint, region, style, credentials string
}

var (
	secretParameter = regexp.MustCompile(`(?i)key|secret|token|pass|signature|-credential`)
	plainWord       = regexp.MustCompile(`^[A-Za-z][a-z_-]{0,15}([A-Z][a-z]+){0,3}$`)
	variableName    = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	regionName      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]*$`)
)

// parseURL parses an s3:// URL. Its errors quote no value, because a malformed URL can contain a
// secret anywhere.
func parseURL(address string) (location, error) {
	u, err := url.Parse(address)
	if (err == nil && u.User != nil) || (err != nil && strings.Contains(address, "@")) {
		return location{}, credentialInURL()
	}
	if err != nil || u.Host == "" || strings.Contains(address, "#") {
		return location{}, failf(fs.ErrInvalid, "the URL is malformed: "+
			"use the form s3://bucket/prefix, and write %% as %%25 and # as %%23")
	}
	if strings.Contains(u.Host, ":") {
		return location{}, failf(fs.ErrInvalid, "the URL must begin with the bucket, not with a "+
			"server: use the form s3://bucket/prefix?endpoint=https://host:port")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return location{}, failf(fs.ErrInvalid, "the URL's parameters are malformed: "+
			"use the form s3://bucket/prefix?name=value&name=value")
	}
	l := location{bucket: u.Host, prefix: u.Path}
	fields := map[string]*string{
		"endpoint": &l.endpoint, "region": &l.region, "style": &l.style, "credentials": &l.credentials,
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		field, values := fields[name], query[name]
		switch {
		case field == nil && secretParameter.MatchString(name):
			return location{}, credentialInURL()
		case field == nil:
			if !plainWord.MatchString(name) {
				name = mask
			}
			return location{}, failf(fs.ErrInvalid, "the URL has the unknown parameter %q: "+
				"use endpoint, region, style or credentials", name)
		case len(values) > 1 || values[0] == "":
			// An empty endpoint, as from an unset shell variable, would select Amazon.
			return location{}, failf(fs.ErrInvalid,
				"%s= in the URL is empty or repeated: give it one value, or remove it", name)
		}
		*field = values[0]
	}
	if l.style != "" && l.style != "path" && l.style != "host" {
		return location{}, failf(fs.ErrInvalid, "style= in the URL is not valid: set it to path or host")
	}
	return l, nil
}

func credentialInURL() error {
	return failf(fs.ErrInvalid, "the URL must not contain credentials: "+
		"remove them, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
}

// checkEndpoint checks an endpoint from the URL, the environment or a profile.
func checkEndpoint(endpoint string) error {
	if strings.Contains(endpoint, "@") {
		return credentialInURL()
	}
	u, err := url.Parse(endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" ||
		strings.ContainsAny(endpoint, "?#") {
		return failf(fs.ErrInvalid, "the endpoint is not valid: "+
			"set %s to an address such as https://store.example", endpointSetting)
	}
	return nil
}
