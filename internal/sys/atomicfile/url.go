package atomicfile

import (
	"net/url"
	"path/filepath"
	"strings"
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

// URLOfPath returns the file URL of a path, which may be relative.
func URLOfPath(path string) string {
	u := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(Abs(path)), "/")}
	return u.String()
}
