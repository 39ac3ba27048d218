// Package handover serves a game over HTTP and lets a new release take over without failing a
// request. To deploy, start the new binary while the old one is running:
//
//	err := handover.Serve(ctx, handover.Options{Path: "games.db", Addr: ":8080"},
//		func(db *savepoint.DB) (*savepoint.Store[Game], error) { return savepoint.Register(db, kind) },
//		func(ctx context.Context, games *savepoint.Store[Game]) http.Handler {
//			go games.RunTimers(ctx)
//			return routes(games)
//		})
//
// The new process rehearses on the games in play, takes over the listening socket and the file, and
// serves. Serve then returns nil in the old process. If the new process fails at any step, the old
// one continues. Only the file's lock decides which process writes.
//
// # Requests and connections
//
// During the switch, new connections wait in the socket's backlog. Requests that arrive on open
// connections wait in the old process, which then forwards them with the client's address and TLS
// state. Idle HTTP/1 connections move to the new process. TLS connections cannot move: HTTP/2 ends
// with GOAWAY, and HTTP/1 with the next response, or after three times Options.Timeout if it stays
// idle.
//
// Running requests finish before the file closes. A GET or HEAD that has not begun to respond after
// Options.Drain, such as a long poll, is canceled and repeated in the new process, so it must be
// safe to repeat. Any other slow request postpones the switch while the old process keeps serving.
// After Options.Timeout the switch happens anyway, and that request gets [savepoint.ErrClosed].
//
// Streams do not delay the switch. A stream is a hijacked connection such as a WebSocket, a flushed
// response to a GET, or flushed server-sent events. Once the new process serves, the contexts of
// their requests are canceled over a period of up to two seconds, and clients must reconnect. A
// hijacked connection that is still open a second later is closed. A move that arrives over a
// WebSocket after the file has closed fails with ErrClosed; the client should send it again, with
// the same [savepoint.Key], after reconnecting.
//
// # Failures
//
// Several new processes may rehearse at the same time, so one that hangs there blocks nothing. They
// take over one after another, except that one that had to wait does not replace a process that was
// started after it.
//
// If the new process fails after the file was closed, the old one opens it again. If it does not
// serve within Options.Timeout, it closes the file and Serve returns an error; a second later the
// old process kills it. Likewise, the new process kills an old one that is unresponsive for that
// long, or for half as long once it has released the file, and then serves. If the old process dies
// before it has written the extract, the new one serves without a rehearsal. Killing needs the
// other process's PID, which is available on Linux, within one PID namespace, and on macOS.
//
// Opening the file and registering kinds do not lock the old release out. The first write under a
// newer version of a kind does. If start, or a goroutine that it starts, makes such a write and the
// process fails before it serves, the old process cannot continue, and its Serve returns
// [savepoint.ErrNewer]. So do whatever can fail in start first, and start timers and migrations
// last. Once the new process serves, the old one never takes the file back.
//
// On Windows, and if the process that holds the file has no handover socket, Serve waits for the
// file's lock and then listens. Stop the old process yourself; there is no rehearsal.
//
// # systemd
//
// If NOTIFY_SOCKET is set, a process sends MAINPID and READY=1 whenever it begins to serve, and
// before its predecessor exits. The unit needs Type=notify and NotifyAccess=all.
//
// # Protocol
//
// The process that has the file listens on a Unix socket at the file's path plus ".handover", with
// mode 0600. Both sides check that the other has the same user ID, by peer credentials on Linux,
// macOS and FreeBSD. Each message is a line of JSON with a "type". Unknown fields and types are
// ignored. The first message carries the protocol version, which is 1; a different one is answered
// with an error.
//
//	new: hello      with the version and Options.Timeout
//	old: welcome    with Options.Addr and its start time, once no other handover is in progress
//	new: extract    with a temporary directory next to the file
//	old: extracted  the new process opens the extract read-only, registers and rehearses
//	new: take       if its address differs, the new process is already listening
//	old: accepted   with the listening socket; the old process prepares, drains and closes
//	old: released   the new process opens the file, starts, and replaces the handover socket
//	new: serving    the old process forwards requests and ends its streams
//	old: connection with the descriptor of an idle connection; repeated
//	old: finished   any time after released: its backup is complete, and the new process continues it
//
// The old process also sends alive ten times per timeout. Either side may send error and
// disconnect. To forward a request, the old process connects to the handover socket, sends forward
// with the client's addresses and TLS state, waits for accepted, and then speaks HTTP/1.1.
package handover
