package cli

import (
	"errors"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	// shardURL matches a URL in which it is certain where a password ends. Its groups are the scheme,
	// the user, the hosts with the path, and the parameters. Package url rejects lists of hosts.
	shardURL = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+.-]*://)(?:([^:@/?#\s"]*)(?::[^@/?#\s"]*)?@)?([^@?#\s"]*)(?:\?((?:[\w%.-]+=[^&@#\s"]*&?)*))?$`)

	// otherAddress matches a list of settings, and a URL with a password but without a scheme.
	otherAddress = regexp.MustCompile(`^password\s*=|=.*\s(host|dbname|user|password)\s*=|^[\w.-]{2,}:[^/]*@.*/`)

	objectStoreURL  = regexp.MustCompile(`(?i)^["' ]*(s3|file):`)
	secretParameter = regexp.MustCompile(`(?i)passw|pwd|secret|token`)
)

// findShard sets c.shard if the command's database is a URL. It removes the password from that
// argument, so that no command can print it.
func (c *call) findShard() (err error) {
	place := c.arg(0)
	if !c.command.opens {
		return nil
	}
	if _, err := os.Lstat(place); err != nil && !isURL(place) && otherAddress.MatchString(place) {
		return usageErrorf("%s: the database must be a path or a shard's URL with its scheme, not a list of settings", c.command.name)
	}
	switch isShard := isURL(place) && !objectStoreURL.MatchString(place); {
	case !isShard && c.shard.name != "":
		return usageErrorf("%s: -shard requires the URL of a database server in place of the file", c.command.name)
	case !isShard:
		return nil
	case c.command.shards == fileOnly || c.openShard == nil:
		return c.errNoShards()
	}
	if c.args[0], err = withoutPassword(place); err != nil {
		return usageErrorf("%s: %w", c.command.name, err)
	}
	c.shard.url = place
	return nil
}

// withoutPassword returns a URL that still works if the password comes from elsewhere.
func withoutPassword(place string) (string, error) {
	parts := shardURL.FindStringSubmatch(place)
	if _, err := url.PathUnescape(place); parts == nil || err != nil {
		return "", errors.New(`invalid URL: after the scheme, write user:password@host/database?name=value, and percent-encode spaces and any of @ / ? # & % " in its parts`)
	}
	scheme, user, hosts, query := parts[1], parts[2], parts[3], parts[4]
	if user != "" {
		user += "@"
	}
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(parameter string) bool {
		name, _, _ := strings.Cut(parameter, "=")
		name, _ = url.PathUnescape(name)
		return secretParameter.MatchString(name)
	})
	return strings.TrimSuffix(scheme+user+hosts+"?"+strings.Join(kept, "&"), "?"), nil
}
