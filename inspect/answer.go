package inspect

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
)

//go:embed page
var page embed.FS

// file is a file of the page.
type file struct {
	name, tag string
	content   []byte
}

// files are the files of the page, by name.
var files = func() map[string]file {
	all := map[string]file{}
	entries, err := page.ReadDir("page")
	if err != nil {
		panic(err) // it is part of the program
	}
	for _, e := range entries {
		b, err := page.ReadFile("page/" + e.Name())
		if err != nil {
			panic(err)
		}
		all[e.Name()] = file{e.Name(), fmt.Sprintf(`"%.8x"`, sha256.Sum256(b)), b}
	}
	return all
}()

// types are those that the system may not know, or name otherwise.
var types = map[string]string{".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".html": "text/html; charset=utf-8", ".svg": "image/svg+xml"}

func (f file) serve(w http.ResponseWriter, r *http.Request) {
	kind := types[path.Ext(f.name)]
	if kind == "" {
		kind = mime.TypeByExtension(path.Ext(f.name))
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Cache-Control", "no-cache") // asks each time, and gets it if the program is another one
	w.Header().Set("ETag", f.tag)
	http.ServeContent(w, r, f.name, time.Time{}, bytes.NewReader(f.content))
}

// writeJSON writes a value as JSON. An error of writing means that the client has gone.
func writeJSON(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return nil
}

// writeBytes writes JSON.
func writeBytes(w http.ResponseWriter, b []byte) error {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(b, '\n')) // the client may have gone
	return nil
}

// requestError is an error of the request, with the status of the answer.
type requestError struct {
	error
	status int
}

func refusef(status int, format string, args ...any) error {
	return requestError{fmt.Errorf(format, args...), status}
}

func wrongf(format string, args ...any) error { return refusef(http.StatusBadRequest, format, args...) }

// seqOf returns the number of a record in a query, 0 if it is left out.
func seqOf(q url.Values, name string) (uint64, error) {
	seq, err := strconv.ParseUint(cmp.Or(q.Get(name), "0"), 10, 63)
	if err != nil {
		return 0, wrongf("%s is %.30q: use the number of a record", name, q.Get(name))
	}
	return seq, nil
}

// limitOf returns how many things a query asks for.
func limitOf(q url.Values, usual, most int) (int, error) {
	n, err := strconv.Atoi(cmp.Or(q.Get("n"), strconv.Itoa(usual)))
	if err != nil || n < 1 || n > most {
		return 0, wrongf("n is %.20q: use 1 to %d", q.Get("n"), most)
	}
	return n, nil
}

// writeError writes why there is no answer.
func writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	refused, wrong := errors.AsType[requestError](err)
	switch {
	case wrong:
		status = refused.status
	case errors.Is(err, savepoint.ErrConflict) || errors.Is(err, savepoint.ErrReadOnly):
		status = http.StatusConflict
	case errors.Is(err, savepoint.ErrBadCursor) || errors.Is(err, savepoint.ErrBadID):
		status = http.StatusBadRequest
	case errors.Is(err, savepoint.ErrNotFound) || errors.Is(err, savepoint.ErrDeleted) || errors.Is(err, savepoint.ErrNoPoint) || errors.Is(err, savepoint.ErrCompacted):
		status = http.StatusNotFound
	case errors.Is(err, savepoint.ErrUnsupported):
		status = http.StatusNotImplemented
	case errors.Is(err, savepoint.ErrClosed) || errors.Is(err, savepoint.ErrBusy) || errors.Is(err, savepoint.ErrUnavailable) || errors.Is(err, errStreams):
		status = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = writeJSON(w, map[string]string{"error": plain(err)})
}

// plain returns the text of an error without the name of the library.
func plain(err error) string { return strings.TrimPrefix(err.Error(), "savepoint: ") }
