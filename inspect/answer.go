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
	"github.com/liap-tui/savepoint/internal/bridge"
)

//go:embed page
var page embed.FS

// A file is one of the inspector's static files.
type file struct {
	name, tag string
	content   []byte
}

// files holds the static files by name.
var files = func() map[string]file {
	all := map[string]file{}
	entries, err := page.ReadDir("page")
	if err != nil {
		panic(err) // the directory is embedded in the binary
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

// types maps file extensions to media types. It overrides the operating system's table, which may
// lack these types or name them differently.
var types = map[string]string{".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".html": "text/html; charset=utf-8", ".svg": "image/svg+xml"}

func (f file) serve(w http.ResponseWriter, r *http.Request) {
	kind := types[path.Ext(f.name)]
	if kind == "" {
		kind = mime.TypeByExtension(path.Ext(f.name))
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Cache-Control", "no-cache") // revalidate every time, so that a new binary takes effect
	w.Header().Set("ETag", f.tag)
	http.ServeContent(w, r, f.name, time.Time{}, bytes.NewReader(f.content))
}

// writeJSON writes a value as JSON. It ignores a write error, which means that the client has
// disconnected.
func writeJSON(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return nil
}

// writeBytes writes a response that is already encoded as JSON.
func writeBytes(w http.ResponseWriter, b []byte) error {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(b, '\n')) // the client may have disconnected
	return nil
}

// consistently wraps an endpoint that reads one machine in several steps. If the machine's log is
// rewritten in between, the response is computed again.
func (h *handler) consistently(serve func(http.ResponseWriter, *http.Request) error) func(http.ResponseWriter, *http.Request) error {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, held := r.URL.Query(), heldResponse{ResponseWriter: w}
		err := bridge.Of(h.db).ReadConsistently(r.Context(), q.Get("kind"), q.Get("id"), func() error {
			held.body.Reset()
			return serve(&held, r)
		})
		if err == nil {
			_, _ = held.body.WriteTo(w) // the client may have disconnected
		}
		return err
	}
}

// A heldResponse collects the body of a response without sending it.
type heldResponse struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (w *heldResponse) Write(b []byte) (int, error) { return w.body.Write(b) }

// A requestError is an error in the request, with the HTTP status to respond with.
type requestError struct {
	error
	status int
}

func refusef(status int, format string, args ...any) error {
	return requestError{fmt.Errorf(format, args...), status}
}

func wrongf(format string, args ...any) error { return refusef(http.StatusBadRequest, format, args...) }

// seqOf parses the named query parameter as a seq. It returns 0 if the parameter is absent.
func seqOf(q url.Values, name string) (uint64, error) {
	seq, err := strconv.ParseUint(cmp.Or(q.Get(name), "0"), 10, 63)
	if err != nil {
		return 0, wrongf("%s is %.30q: use a record number", name, q.Get(name))
	}
	return seq, nil
}

// limitOf parses the query parameter "n", the number of items to return. If "n" is absent, limitOf
// returns the argument usual. It returns an error unless 1 <= n <= most.
func limitOf(q url.Values, usual, most int) (int, error) {
	n, err := strconv.Atoi(cmp.Or(q.Get("n"), strconv.Itoa(usual)))
	if err != nil || n < 1 || n > most {
		return 0, wrongf("n is %.20q: use 1 to %d", q.Get("n"), most)
	}
	return n, nil
}

// writeError writes err as a JSON response with a matching HTTP status.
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
	answer := map[string]string{"error": plain(err)}
	if explained, ok := errors.AsType[explainedError](err); ok {
		answer["why"] = explained.why
	}
	_ = writeJSON(w, answer)
}

// maxMessage is the most characters that a response repeats of an error, which may quote the request.
const maxMessage = 2000

// plain returns the message of an error without the "savepoint: " prefix. A message that is too
// long loses its middle, because its end says what to do.
func plain(err error) string {
	text := []rune(strings.TrimPrefix(err.Error(), "savepoint: "))
	if len(text) > maxMessage {
		return string(text[:maxMessage/2]) + "…" + string(text[len(text)-maxMessage/2+1:])
	}
	return string(text)
}
