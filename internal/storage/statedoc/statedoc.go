// Package statedoc converts stored events and states to documents, for readers that do not have
// the types of the kind.
//
// A stored state is usually plain encoded data. Around a migration it may be a
// [record.StateTail] instead: an earlier state and the events that follow it. Only the kind's own
// code can compute that state, so its document shows the parts:
//
//	{"_tail": {"seq": 0, "version": "1.0.0", "state": {...}, "records": [{"event": ...}, ...]}}
//
// If the earlier state is a StateTail too, its parts are under "_tail" in place of "state".
package statedoc

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

const tailField = "_tail"

// Document returns the document of a stored event or state.
func Document(b []byte) (any, error) {
	if !record.IsStateTail(b) {
		return codec.Document(b)
	}
	var t record.StateTail
	if err := t.Parse(b); err != nil {
		return nil, err
	}
	state, err := Document(t.State)
	if err != nil {
		return nil, err
	}
	parts := map[string]any{"state": state}
	if record.IsStateTail(t.State) {
		parts = state.(map[string]any)
	}
	records := make([]any, len(t.Records))
	for i, r := range t.Records {
		if records[i], err = recordDocument(r); err != nil {
			return nil, err
		}
	}
	parts["seq"], parts["version"], parts["records"] = int64(t.Seq), versionText(t.Version), records
	return map[string]any{tailField: parts}, nil
}

// EncodeTail returns the stored form of a StateTail, given its document.
func EncodeTail(doc any) (b []byte, err error) {
	outer, _ := doc.(map[string]any)
	parts, _ := outer[tailField].(map[string]any)
	seq, hasSeq := parts["seq"].(int64)
	records, hasRecords := parts["records"].([]any)
	if !hasSeq || !hasRecords || seq < 0 {
		return nil, errors.New("the data must contain an object named _tail with the fields seq, version, state and records")
	}
	t := record.StateTail{Seq: uint64(seq)}
	if t.Version, err = parseVersion(fmt.Sprint(parts["version"])); err != nil {
		return nil, err
	}
	if _, nested := parts[tailField]; nested {
		t.State, err = EncodeTail(parts)
	} else {
		t.State, err = codec.Marshal(parts["state"])
	}
	if err != nil {
		return nil, err
	}
	for i, doc := range records {
		r, err := encodeRecord(doc)
		if err != nil {
			return nil, fmt.Errorf("record %d: %w", t.Seq+uint64(i)+1, err)
		}
		t.Records = append(t.Records, r)
	}
	return t.Append(nil), nil
}

// meta is the metadata of a record in a record.StateTail, as it appears in the document. It has the
// fields that a replay needs, other than the event's data.
type meta struct {
	Event       string    `msgpack:"event"`
	Time        time.Time `msgpack:"time"`
	Version     string    `msgpack:"version"`
	From        string    `msgpack:"from,omitempty"`
	To          string    `msgpack:"to,omitempty"`
	Actor       string    `msgpack:"actor,omitempty"`
	Origin      uint8     `msgpack:"origin,omitempty"`
	Reason      string    `msgpack:"reason,omitempty"`
	Because     string    `msgpack:"because,omitempty"`
	Key         string    `msgpack:"key,omitempty"`
	KeySum      string    `msgpack:"key_sum,omitempty"`
	Cause       string    `msgpack:"cause,omitempty"`
	Correlation string    `msgpack:"correlation,omitempty"`
	Tags        []string  `msgpack:"tags,omitempty"`
	Marked      uint64    `msgpack:"marked,omitempty"`
	Error       string    `msgpack:"error,omitempty"`
	Seed        []byte    `msgpack:"seed,omitempty"`
	Joint       bool      `msgpack:"joint,omitempty"`
	Unwalked    bool      `msgpack:"unwalked,omitempty"`
}

func recordDocument(b []byte) (any, error) {
	var e record.Envelope
	if err := e.Parse(b, nil); err != nil {
		return nil, err
	}
	m := meta{Event: e.Name, Time: time.UnixMicro(e.Time), Version: versionText(e.Version),
		From: e.From, To: e.To, Actor: e.Actor, Origin: e.Origin, Reason: e.Reason, Because: e.Because,
		Key: e.Key, Cause: e.Cause, Correlation: e.Correlation, Tags: e.Tags, Marked: e.Mark,
		Error: e.Error, Seed: e.Seed, Joint: e.Joint, Unwalked: e.Unwalked}
	if e.Key != "" {
		m.KeySum = strconv.FormatUint(e.KeySum, 10)
	}
	doc, err := codec.Normalize(&m)
	if err == nil && len(e.Payload) > 0 {
		doc.(map[string]any)["data"], err = codec.Document(e.Payload)
	}
	return doc, err
}

func encodeRecord(doc any) ([]byte, error) {
	fields, _ := doc.(map[string]any)
	data, hasData := fields["data"]
	fields = maps.Clone(fields)
	delete(fields, "data")
	var m meta
	b, err := codec.Marshal(fields)
	if err == nil {
		err = codec.Unmarshal(b, &m)
	}
	if err != nil {
		return nil, err
	}
	e := record.Envelope{Name: m.Event, Time: m.Time.UnixMicro(), From: m.From, To: m.To,
		Actor: m.Actor, Origin: m.Origin, Reason: m.Reason, Because: m.Because, Key: m.Key,
		Cause: m.Cause, Correlation: m.Correlation, Tags: m.Tags, Mark: m.Marked, Error: m.Error,
		Seed: m.Seed, Joint: m.Joint, Unwalked: m.Unwalked}
	e.Version, err = parseVersion(m.Version)
	if err == nil && m.KeySum != "" {
		e.KeySum, err = strconv.ParseUint(m.KeySum, 10, 64)
	}
	if err == nil && hasData {
		e.Payload, err = codec.Marshal(data)
	}
	return e.Append(nil), err
}

func versionText(packed uint64) string {
	major, minor, patch := record.SplitVersion(packed)
	return fmt.Sprintf("%d.%d.%d", major, minor, patch)
}

func parseVersion(text string) (uint64, error) {
	var major, minor, patch uint16
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return 0, fmt.Errorf(`the version is %.40q: use a form such as "1.0.0"`, text)
	}
	return uint64(major)<<32 | uint64(minor)<<16 | uint64(patch), nil
}
