package archive

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// The types of the lines in a segment's file.
type (
	segmentLine struct {
		Savepoint  string `json:"savepoint"` // always segmentForm
		Kind, ID   string
		After, To  uint64
		Digest     string
		State      any
		BaseSealed []byte `json:"base"`
	}
	recordLine struct {
		Seq, Pos    uint64
		Time        string
		Version     string
		Name        string
		From, To    string
		Actor       string   `json:",omitempty"`
		Origin      string   `json:",omitempty"`
		Reason      string   `json:",omitempty"`
		Because     string   `json:",omitempty"`
		Cause       string   `json:",omitempty"`
		Correlation string   `json:",omitempty"`
		Tags        []string `json:",omitempty"`
		Event       any
		Bytes       []byte `json:"record"`
	}
	endLine struct {
		End     bool `json:"end"`
		Records int
	}
)

// segmentForm is the first value in each file. It identifies the file's type and format.
const segmentForm = "chapter 1"

// compressors holds idle writers, because a new one allocates almost 1 MB.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func writeSegment(w io.Writer, s *Segment) error {
	buffered := bufio.NewWriter(w)
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)
	defer z.Reset(io.Discard) // An idle writer must not keep w alive.
	z.Reset(buffered)
	lines := json.NewEncoder(z)
	first := segmentLine{Savepoint: segmentForm, Kind: s.Kind, ID: s.ID, After: s.After, To: s.To, Digest: s.Digest, State: encrypted, BaseSealed: s.Base}
	if !record.Encrypted(s.Base) && !record.Sealed(s.Base) {
		state, err := s.state()
		if err != nil {
			return err
		}
		first.State = legible(state)
	}
	if err := lines.Encode(first); err != nil {
		return err
	}
	for i := range s.Records {
		r := &s.Records[i]
		if record.EncryptedEvent(r.Bytes) {
			if err := lines.Encode(recordLine{Seq: r.Seq, Pos: r.Pos, Event: encrypted, Bytes: r.Bytes}); err != nil {
				return err
			}
			continue
		}
		info, err := r.Info()
		if err != nil {
			return err
		}
		if err := lines.Encode(recordLine{Seq: r.Seq, Pos: r.Pos, Time: info.Time.Format(time.RFC3339Nano), Version: info.Version, Name: info.Name,
			From: info.From, To: info.To, Actor: info.Actor, Origin: info.Origin, Reason: info.Reason, Because: info.Because, Cause: info.Cause,
			Correlation: info.Correlation, Tags: info.Tags, Event: legible(info.payload), Bytes: r.Bytes}); err != nil {
			return err
		}
	}
	if err := lines.Encode(endLine{End: true, Records: len(s.Records)}); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// encrypted is the placeholder for a value that cannot be read without the database's key.
const encrypted = "encrypted"

// legible returns an encoded state or event in a form that JSON can express.
func legible(b []byte) any {
	doc, err := codec.Document(b)
	if err != nil {
		return fmt.Sprintf("cannot be decoded as a document: %v", err)
	}
	return jsonable(doc)
}

// jsonable converts all map keys in a document to strings, and likewise the numbers and times that
// JSON cannot represent. It modifies v.
func jsonable(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k, e := range v {
			v[k] = jsonable(e)
		}
	case map[int64]any:
		m := make(map[string]any, len(v))
		for k, e := range v {
			m[strconv.FormatInt(k, 10)] = jsonable(e)
		}
		return m
	case map[uint64]any:
		m := make(map[string]any, len(v))
		for k, e := range v {
			m[strconv.FormatUint(k, 10)] = jsonable(e)
		}
		return m
	case []any:
		for i, e := range v {
			v[i] = jsonable(e)
		}
	case time.Time: // encoding/json rejects five-digit years.
		return v.Format(time.RFC3339Nano)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprint(v)
		}
	}
	return v
}

func readSegment(ctx context.Context, r io.Reader) (*Segment, error) {
	z, err := gzip.NewReader(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}
	lines := json.NewDecoder(z)
	var first segmentLine
	if err := lines.Decode(&first); err != nil {
		return nil, err
	}
	if first.Savepoint != segmentForm {
		return nil, fmt.Errorf("%w: the segment has format %q, expected %q", engine.ErrNewer, first.Savepoint, segmentForm)
	}
	s := &Segment{Kind: first.Kind, ID: first.ID, After: first.After, To: first.To, Digest: first.Digest, Base: first.BaseSealed}
	for {
		var line struct {
			recordLine
			endLine
		}
		if err := lines.Decode(&line); err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if line.End {
			if line.Records != len(s.Records) {
				return nil, fmt.Errorf("the segment contains %s, expected %d", plural.Count(len(s.Records), "record"), line.Records)
			}
			_, err := lines.Token() // Read to EOF, which verifies the file's checksum.
			if err != io.EOF {
				return nil, fmt.Errorf("unexpected data after the end of the segment: %v", err)
			}
			return s, nil
		}
		r := Record{Seq: line.Seq, Pos: line.Pos, Bytes: line.Bytes}
		if _, err := r.Info(); err != nil && !record.EncryptedEvent(r.Bytes) {
			return nil, err
		}
		s.Records = append(s.Records, r)
	}
}
