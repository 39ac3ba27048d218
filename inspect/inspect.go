package inspect

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint"
)

// Options say who may look, and who may act. The zero Options are right for a developer's own machine.
type Options struct {
	// Allow reports whether a request may see the games, all of them and with what players hide from each other. Default: only requests from
	// the machine that the server runs on, by a name of that machine, of the user who runs the server or of root. So a proxy on the same machine
	// lets nobody in, as long as it runs as another user. Where the system does not tell the user of a connection, which Linux does, only a proxy that
	// adds a header such as X-Forwarded-For or Via is refused: there set Allow if a proxy on the same machine passes requests on to the server.
	Allow func(*http.Request) bool
	// Actions reports whether a request that Allow has let in may also change the database, and who makes it: actor is stored with the change, beside
	// the reason that the page asks for. Default nil: the page only reads.
	Actions func(*http.Request) (actor string, ok bool)
	// BackupDirectory is where the action "backup" writes its copies. It has to exist. Default: the directory of the database's file.
	BackupDirectory string
	// Views let the page show a game as one of its players sees it: one for each kind, see [ViewOf].
	Views []View
}

// Handler returns the page of a database, for any path that ends in a slash. The kinds that are registered are shown at every moment, others with the states
// that are stored. A handler that nobody looks at costs nothing. Handler panics if two of Options.Views are of the same kind.
func Handler(db *savepoint.DB, opts Options) http.Handler {
	h := &handler{db: db, allow: opts.Allow, actor: opts.Actions, backups: opts.BackupDirectory, players: byKind(opts.Views), streams: make(chan struct{}, mostStreams)}
	if h.allow == nil {
		h.allow = local
	}
	// The views are the names in one directory. So neither the handler nor a proxy before it has to know where it is mounted.
	h.views = map[string]address{
		"":           {page: true, data: h.overview},
		"machines":   {page: true, data: h.machines},
		"machine":    {page: true, data: h.machine},
		"records":    {page: true, data: h.records},
		"days":       {page: true, data: h.days},
		"download":   {data: h.download},
		"find":       {data: h.find},
		"quarantine": {data: h.quarantine},
		"action":     {post: true, data: h.action},
		"states":     {data: h.states},
		"timeline":   {data: h.timeline},
		"live":       {data: h.live},
		"follow":     {data: h.follow},
	}
	return h
}

type handler struct {
	db      *savepoint.DB
	allow   func(*http.Request) bool
	actor   func(*http.Request) (string, bool) // nil without actions
	backups string
	players map[string]View // by kind
	pulse   pulse
	views   map[string]address
	streams chan struct{} // places for open streams
	phases  phaseOrders
	newest  newestHeads
}

// address is one address of the page.
type address struct {
	post bool // it takes POST, and checks the method itself
	page bool // a browser gets the page, which asks for the data
	data func(http.ResponseWriter, *http.Request) error
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for name, value := range headers {
		w.Header()[name] = value
	}
	if foreign(r) {
		http.Error(w, "pages of other sites may link to this one, and load nothing from it", http.StatusForbidden)
		return
	}
	if !h.allow(r) {
		http.Error(w, "this page shows games to the user who runs the server, on the same machine; inspect.Options.Allow can let others in", http.StatusForbidden)
		return
	}
	name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	if r.Method != http.MethodGet && r.Method != http.MethodHead && !h.views[name].post {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "use GET: nothing can be changed here", http.StatusMethodNotAllowed)
		return
	}
	if f, ok := files[name]; ok {
		f.serve(w, r)
		return
	}
	v, ok := h.views[name]
	if !ok {
		http.Error(w, "there is no page "+strconv.Quote(name)+": use one of "+strings.Join(slices.Sorted(maps.Keys(h.views))[1:], ", "), http.StatusNotFound)
		return
	}
	w.Header().Set("Vary", "Accept")
	if v.page && strings.Contains(r.Header.Get("Accept"), "text/html") && !r.URL.Query().Has("json") {
		files["index.html"].serve(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	if _, err := url.ParseQuery(r.URL.RawQuery); err != nil { // a filter would be left out without a word
		writeError(w, wrongf("the address cannot be read: %w; write %% as %%25 and ; as %%3B", err))
	} else if err := v.data(w, r); err != nil {
		writeError(w, err)
	}
}
