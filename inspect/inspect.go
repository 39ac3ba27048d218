package inspect

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
)

// Options controls who may use the inspector and who may run actions. With the zero value, it
// is read-only, and admits only those who have the address that [URL] returns.
type Options struct {
	// Allow reports whether a request may use the inspector. An admitted request can see everything
	// in the games, including what players hide from each other.
	//
	// If Allow is nil, a request needs the random token that [URL] adds to an address, wherever the
	// request comes from. Set Allow to use your own logins instead.
	Allow func(*http.Request) bool
	// Actions reports whether an admitted request may also change the database, and
	// identifies who is making it. The actor is stored with the change, along with the reason that
	// the inspector asks for. If Actions is nil, the inspector is read-only.
	Actions func(*http.Request) (actor string, ok bool)
	// BackupDirectory is the directory to which the "backup" action writes. It must exist. The
	// default is the directory of the database file.
	BackupDirectory string
	// Views add ways to show a game. Each kind can have one [ViewOf] and one [PictureOf].
	Views []View
}

// Handler returns the web inspector of a database. The handler can be mounted at any URL path that
// ends in a slash, and does no work while no page is open.
//
// For a kind that is registered with db, the inspector can show the state after every move. For
// other kinds it cannot replay events, so it shows only the states that are stored, such as
// snapshots.
//
// Handler panics if Options.Views contains two [ViewOf] views for the same kind, or two [PictureOf]
// views for the same state type.
func Handler(db *savepoint.DB, opts Options) http.Handler {
	h := &handler{db: db, allow: opts.Allow, actor: opts.Actions, backups: opts.BackupDirectory, players: byKind(opts.Views), pictures: picturesOf(opts.Views), streams: make(chan struct{}, maxStreams)}
	// All addresses are in one directory and only the last path element is matched, so neither the
	// handler nor a proxy in front of it needs to know where the handler is mounted.
	h.views = map[string]address{
		"":           {page: true, data: h.overview},
		"machines":   {page: true, data: h.machines},
		"machine":    {page: true, data: h.consistently(h.machine)},
		"records":    {page: true, data: h.records},
		"days":       {page: true, data: h.days},
		"download":   {data: h.download},
		"find":       {data: h.consistently(h.find)},
		"quarantine": {data: h.quarantine},
		"action":     {post: true, data: h.action},
		"states":     {data: h.consistently(h.states)},
		"nearest":    {data: h.consistently(h.nearest)},
		"saves":      {data: h.consistently(h.saves)},
		"deadline":   {data: h.deadline},
		"timeline":   {data: h.consistently(h.timeline)},
		"live":       {data: h.live},
		"follow":     {data: h.follow},
	}
	return h
}

type handler struct {
	db       *savepoint.DB
	allow    func(*http.Request) bool           // nil if requests need the token
	actor    func(*http.Request) (string, bool) // nil if actions are disabled
	backups  string
	players  map[string]View // by kind
	pictures pictures
	pulse    pulse
	views    map[string]address
	streams  chan struct{} // a semaphore that limits open streams
	phases   phaseOrders
	heads    latestHeads
}

// An address is one endpoint of the inspector.
type address struct {
	post bool // accepts POST, and checks the method itself
	page bool // a browser gets the HTML page, which then requests the data
	data func(http.ResponseWriter, *http.Request) error
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for name, value := range headers {
		w.Header()[name] = value
	}
	if foreign(r) {
		http.Error(w, "other sites may link to the inspector, but may not load anything from it", http.StatusForbidden)
		return
	}
	name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	v, isView := h.views[name]
	if isView {
		w.Header().Set("Vary", "Accept")
	}
	if v.page && strings.Contains(r.Header.Get("Accept"), "text/html") && !r.URL.Query().Has("json") {
		name = "index.html"
	}
	f, isFile := files[name]
	if why := h.refusal(r, isFile); why != "" {
		http.Error(w, why, http.StatusForbidden)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead && !v.post {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "use GET: nothing can be changed here", http.StatusMethodNotAllowed)
		return
	}
	if isFile {
		f.serve(w, r)
		return
	}
	if !isView {
		http.Error(w, "there is no page "+strconv.Quote(shorten(name, 60))+": use one of "+strings.Join(slices.Sorted(maps.Keys(h.views))[1:], ", "), http.StatusNotFound)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	r = r.WithContext(exchange.WithInspection(r.Context()))
	if _, err := url.ParseQuery(r.URL.RawQuery); err != nil { // otherwise a filter would be ignored silently
		writeError(w, wrongf("invalid URL query: %w; write %% as %%25 and ; as %%3B", err))
	} else if err := v.data(w, r); err != nil {
		writeError(w, err)
	}
}
