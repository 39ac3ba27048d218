package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

const (
	recordsPage = 50
	mostListed  = 1000
	listedBytes = 8 << 10 // a longer record is listed without its data
)

// queryOf converts the filters in a URL to a query.
func queryOf(q url.Values) (out savepoint.Query, err error) {
	out = savepoint.Query{Kind: q.Get("kind"), ID: q.Get("id"), Name: q.Get("event"), Actor: q.Get("actor"), From: q.Get("from"), To: q.Get("to"),
		Tag: q.Get("tag"), Correlation: q.Get("correlation")}
	if out.ID != "" && out.Kind == "" {
		return out, wrongf("filtering by id requires a kind: choose one")
	}
	if name := q.Get("origin"); name != "" {
		for out.Origin = savepoint.OriginAdmin; out.Origin.String() != name; out.Origin-- {
			if out.Origin == savepoint.OriginUser {
				return out, wrongf("origin is %.20q: use user, system, timeout, recovery or admin", name)
			}
		}
	}
	out.Since, out.Until, err = windowOf(q)
	return out, err
}

// windowOf parses the since and until parameters. An absent one is the zero time.
func windowOf(q url.Values) (since, until time.Time, err error) {
	if text := q.Get("since"); text != "" {
		if since, err = timeparse.Past(withPlus(text), time.Now()); err != nil {
			return since, until, wrongf("since: %w", err)
		}
	}
	if text := q.Get("until"); text != "" {
		if until, err = timeparse.Until(withPlus(text), time.Now()); err != nil {
			return since, until, wrongf("until: %w", err)
		}
		if until.Before(since) {
			return since, until, wrongf("until is before since: swap them")
		}
	}
	return since, until, nil
}

// records serves a page of the records of all machines, latest first.
func (h *handler) records(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	if q.Get("next") != "" { // a cursor belongs to one query, and "10m" would now resolve to a different time
		cursor, window, _ := strings.Cut(q.Get("next"), "|")
		since, until, _ := strings.Cut(window, "|")
		q["next"], q["since"], q["until"] = []string{cursor}, []string{since}, []string{until}
	}
	query, err := queryOf(q)
	if err != nil {
		return err
	}
	if query.Limit, err = limitOf(q, recordsPage, mostListed); err != nil {
		return err
	}
	query.Newest, query.Cursor = true, q.Get("next")
	page, err := h.queryFile(r.Context(), query)
	if err != nil {
		return err
	}
	list, texts := make([]json.RawMessage, len(page.Records)), display.NewReader(h.db)
	bridge.Of(h.db).NoticeCorrupt(r.Context(), page.Damaged...)
	response := map[string]any{"records": list, "damaged": appendTexts([]any{}, page.Damaged)}
	if query.Actor != "" && len(list) == 0 && page.Next == "" {
		response["similar_actor"] = h.similarActor(r.Context(), query)
	}
	if q.Has("changes") {
		response["changes"] = summaries(r.Context(), texts, page.Records)
	}
	for i := range list {
		rec := &page.Records[i]
		showEvent(r.Context(), texts, rec, nil)
		list[i] = (display.JSON{}).Record(nil, rec)
		if len(list[i]) > listedBytes {
			rec.Event = nil
			b := display.JSON{}.Record(nil, rec)
			list[i] = append(b[:len(b)-1], `,"large":true}`...)
		}
	}
	if page.Next != "" {
		page.Next += "|" + exactTime(query.Since) + "|" + exactTime(query.Until)
	}
	response["next"] = page.Next
	return writeJSON(w, response)
}

// similarActor returns an actor that differs from q.Actor only in case, and has a record that
// satisfies the rest of q. It searches the latest records for findTime, and returns "" if it finds
// none.
func (h *handler) similarActor(ctx context.Context, q savepoint.Query) string {
	typed := q.Actor
	q.Actor, q.Cursor, q.Limit, q.InFile = "", "", mostListed, true
	for start := time.Now(); ; {
		page, err := h.db.Query(ctx, q)
		for i := range page.Records {
			if actor := page.Records[i].Actor; actor != typed && strings.EqualFold(actor, typed) {
				return actor
			}
		}
		if q.Cursor = page.Next; err != nil || q.Cursor == "" || time.Since(start) > findTime {
			return ""
		}
	}
}

// queryFile returns a page of the records in the file. If the page lacks records that a compaction
// has removed, the last error in Page.Damaged says so.
func (h *handler) queryFile(ctx context.Context, q savepoint.Query) (savepoint.Page[savepoint.AnyRecord], error) {
	page, removed := h.db.Query(ctx, q)
	if !errors.Is(removed, savepoint.ErrCompacted) {
		return page, removed
	}
	q.InFile = true
	page, err := h.db.Query(ctx, q)
	page.Damaged = append(page.Damaged, removed)
	return page, err
}

func exactTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000000000Z")
}

func appendTexts(texts []any, errs []error) []any {
	for _, err := range errs {
		texts = append(texts, plain(err))
	}
	return texts
}

// download sends all matching records as a file, oldest first. For a single machine, the file also
// includes the state at the point in the parameter "at".
func (h *handler) download(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	query, err := queryOf(q)
	if err != nil {
		return err
	}
	if q.Get("as") != "" {
		return wrongf("a download contains data that players may not see: omit the parameter as, or use the machine endpoint")
	}
	var b []byte
	var latest savepoint.Page[savepoint.AnyRecord]
	damaged := []any{}
	texts := display.NewReader(h.db)
	err = bridge.Of(h.db).ReadConsistently(ctx, query.Kind, query.ID, func() (err error) {
		if b, err = h.beginDownload(ctx, texts, q, &query); err != nil {
			return err
		}
		last := query // stop at the record that is latest now, however fast new ones are written
		last.Newest, last.Limit, last.InFile = true, 1, true
		latest, err = h.db.Query(ctx, last)
		return err
	})
	if err != nil {
		return err
	}
	complete := len(latest.Records) == 0
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": fileName(cmp.Or(query.ID, "records"))}))
	b, query.Limit = append(b, `"records":[`...), 256
	for n, more := 0, true; more; b = b[:0] {
		page, err := h.queryFile(ctx, query)
		query.Cursor, more, damaged = page.Next, page.Next != "", appendTexts(damaged, page.Damaged)
		bridge.Of(h.db).NoticeCorrupt(ctx, page.Damaged...)
		for i := range page.Records {
			rec := &page.Records[i]
			if len(latest.Records) > 0 && rec.Pos > latest.Records[0].Pos {
				more = false
				break
			}
			complete = complete || rec.Pos == latest.Records[0].Pos
			showEvent(ctx, texts, rec, nil)
			b = display.JSON{}.Record(append(display.JSON{}.Comma(b, n), '\n'), rec)
			n++
		}
		if err == nil {
			_, err = w.Write(b)
		}
		if err != nil {
			panic(http.ErrAbortHandler) // so that the client does not mistake a partial file for a complete one
		}
	}
	if !complete {
		damaged = append(damaged, "the latest records were removed during the download")
	}
	return writeBytes(w, append(display.JSON{}.Append([]byte("\n],\"damaged\":"), damaged), '}'))
}

// beginDownload returns the start of a download, which has the state if query names a machine.
func (h *handler) beginDownload(ctx context.Context, texts *display.Reader, q url.Values, query *savepoint.Query) ([]byte, error) {
	if query.ID == "" {
		return []byte("{"), nil
	}
	at, err := parsePoint(q.Get("at"))
	if err != nil {
		return nil, err
	}
	if _, ok := h.head(ctx, query.Kind, query.ID); !ok {
		return nil, h.missing(ctx, query.Kind, query.ID)
	}
	b := []byte(`{"machine":`)
	if st, err := h.stateAt(ctx, texts, q, at); err == nil {
		b = h.appendPoint(ctx, texts, b, &st)
	} else {
		b = display.AppendHead(b, &savepoint.Head{Kind: query.Kind, ID: query.ID}, err)
	}
	return append(b, ",\n"...), nil
}

func fileName(id string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' {
			return r
		}
		return '_'
	}, id) + ".json"
}
