package atomicfile

import (
	"net/url"
	"path/filepath"
)

// PathOfURL returns the path in a URL such as file:///mnt/backup. It reports false for any other
// URL, including a file URL with a host, a query or a fragment.
func PathOfURL(address string) (string, bool) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "file" || u.Host != "" || u.Path == "" || u.RawQuery != "" || u.Fragment != "" {
		return "", false
	}
	path := filepath.FromSlash(u.Path)
	if filepath.VolumeName(path[1:]) != "" { // file:///C:/backup
		path = path[1:]
	}
	return path, true
}
