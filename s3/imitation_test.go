package s3_test

import (
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// A behavior lists the ways in which a store differs from Amazon S3.
type behavior struct {
	unquotedETags     bool // If-Match never matches an ETag with quotes
	requiresQuotes    bool // an ETag without quotes in If-Match is an invalid argument
	ignoresConditions bool
	// conditionStatus and conditionCode, if set, are the response to every conditional write.
	conditionStatus int
	conditionCode   string
	altersEncoding  bool // a signature that covers Accept-Encoding is invalid
	rejectsID       bool // the parameter x-id is not implemented
	writeInterval   time.Duration
	listsLate       bool // listings are empty without X-Tigris-Consistent
	versioned       bool
	softDelete      bool
}

// An imitation is an object store in memory, in which every bucket exists. It does not verify
// signatures.
type imitation struct {
	behavior
	mu      sync.Mutex
	objects map[string]imitatedObject // by "bucket/key"
}

type imitatedObject struct {
	data    []byte
	written time.Time
}

func (o imitatedObject) etag() string { return fmt.Sprintf("%x", md5.Sum(o.data)) }

func imitate(b behavior) *imitation {
	return &imitation{behavior: b, objects: map[string]imitatedObject{}}
}

func (s *imitation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.softDelete {
		w.Header().Set("X-Guploader-Uploadid", "1")
	}
	if status, code := s.handle(w, r, body); status != 0 {
		respond(status, s3Error(code, ""))(w, r)
	}
}

// handle responds to a request, or returns the status and code of an error.
func (s *imitation) handle(w http.ResponseWriter, r *http.Request, body []byte) (int, string) {
	name, query := strings.TrimPrefix(r.URL.Path, "/"), r.URL.Query()
	object, exists := s.objects[name]
	switch {
	case s.altersEncoding && strings.Contains(r.Header.Get("Authorization"), "accept-encoding"):
		return http.StatusForbidden, "SignatureDoesNotMatch"
	case s.rejectsID && query.Has("x-id"):
		return http.StatusNotImplemented, "NotImplemented"
	case query.Has("versioning") && s.versioned:
		io.WriteString(w, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	case query.Has("versioning"):
		io.WriteString(w, "<VersioningConfiguration/>")
	case query.Has("list-type"):
		s.list(w, r, strings.TrimSuffix(name, "/")+"/")
	case r.Method == http.MethodPut:
		return s.put(w, r, name, body)
	case r.Method == http.MethodDelete:
		delete(s.objects, name)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		return http.StatusNotFound, "NoSuchKey"
	default:
		respond(http.StatusOK, string(object.data), "ETag", `"`+object.etag()+`"`, "Content-Type", "application/octet-stream")(w, r)
	}
	return 0, ""
}

func (s *imitation) put(w http.ResponseWriter, r *http.Request, name string, body []byte) (int, string) {
	old, exists := s.objects[name]
	match, create := r.Header.Get("If-Match"), r.Header.Get("If-None-Match") == "*"
	want := old.etag()
	if !s.unquotedETags {
		want = `"` + want + `"`
	}
	switch {
	case match == "" && !create, s.ignoresConditions:
	case s.conditionStatus != 0:
		return s.conditionStatus, s.conditionCode
	case s.requiresQuotes && !create && !strings.HasPrefix(match, `"`):
		return http.StatusBadRequest, "InvalidArgument"
	case !create && !exists:
		return http.StatusNotFound, "NoSuchKey"
	case create && exists, !create && match != want:
		return http.StatusPreconditionFailed, "PreconditionFailed"
	}
	if exists && time.Since(old.written) < s.writeInterval {
		return http.StatusTooManyRequests, "SlowDown"
	}
	s.objects[name] = imitatedObject{body, time.Now()}
	w.Header().Set("ETag", `"`+s.objects[name].etag()+`"`)
	return 0, ""
}

func (s *imitation) list(w http.ResponseWriter, r *http.Request, bucket string) {
	type entry struct{ Key string }
	var page struct {
		XMLName     xml.Name `xml:"ListBucketResult"`
		IsTruncated bool
		Contents    []entry
	}
	late := s.listsLate && r.Header.Get("X-Tigris-Consistent") != "true"
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		if !late && strings.HasPrefix(name, bucket+r.URL.Query().Get("prefix")) {
			page.Contents = append(page.Contents, entry{name[len(bucket):]})
		}
	}
	_ = xml.NewEncoder(w).Encode(page) // The client may be gone.
}
