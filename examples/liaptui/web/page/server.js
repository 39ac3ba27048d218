// Requests to the server. While it is unreachable, the pages show a notice and retry automatically.
import { at, put } from './dom.js';

const pause = () => new Promise(done => setTimeout(done, 700));
const patience = 12000; // The server sends a heartbeat every 5 s.

const notice = at('notice');

// isLocal is true if the server is on this host. Only then is the inspector, which shows all hands,
// available.
export const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);

/** @type {(away: boolean) => void} */
let tell = () => {};

/** @param {typeof tell} fn is called when the server becomes unreachable, and when it answers again */
export function onAway(fn) { tell = fn; }

// isAway reports whether the server is unreachable.
export const isAway = () => !notice.hidden;

function away(is) {
	if (notice.hidden === !is) return;
	notice.hidden = !is;
	put(notice, is && 'The server is unreachable. Retrying …');
	document.body.classList.toggle('away', is);
	tell(is);
}

// ask returns the server's response. It retries if there is none.
export async function ask(path, options) {
	for (;; await pause()) {
		let r, text;
		try {
			r = await fetch(path, options);
			text = await r.text();
		} catch { /* the server is unreachable */ }
		away(text === undefined || r.status >= 502 && r.status <= 504); // it is stopping, or a proxy cannot reach it
		if (isAway()) continue;
		if (!r.ok) throw new Error(text.trim() || r.statusText);
		return JSON.parse(text);
	}
}

// act sends a move. It is safe to repeat: the server recognizes the move by its Nonce.
export const act = (path, what) => ask(path, { method: 'POST', body: JSON.stringify(what) });

/**
 * watch calls show with the table now and after each change, or gone if there is no such table.
 *
 * A browser has six connections to a server for all of its windows, so only the window that was
 * opened or focused last holds a stream. Other visible windows poll, and hidden ones disconnect.
 * @param {string} id
 * @param {(table: object) => void} show
 * @param {(message: string) => void} gone
 */
export function watch(id, show, gone) {
	const query = '?' + new URLSearchParams({ id }), windows = new BroadcastChannel('liaptui ' + location.pathname);
	let stop = () => {}, streams = false, last;
	const changed = table => {
		const now = JSON.stringify({ ...table, Left: 0 });
		if (now !== last || streams) show(table); // After a reconnect the clock may differ.
		last = now;
	};
	const startPolling = () => { stop(); streams = false; stop = poll('look' + query, changed, text => { last = ''; gone(text); }); };
	const open = () => {
		stop();
		streams = !document.hidden;
		if (!streams) return;
		windows.postMessage('streaming');
		stop = stream('watch' + query, changed, gone, startPolling);
	};
	windows.addEventListener('message', () => streams && startPolling());
	addEventListener('focus', () => streams || open());
	document.addEventListener('visibilitychange', open);
	open();
}

/**
 * stream receives a table as server-sent events. It returns a function that stops it.
 * @param {string} path
 * @param {(table: object) => void} show
 * @param {(message: string) => void} gone
 * @param {() => void} stalled is called if the first event is late, as behind a buffering proxy
 * @returns {() => void}
 */
function stream(path, show, gone, stalled) {
	let source, timer;
	const close = () => { clearTimeout(timer); source?.close(); };
	const heard = () => { away(false); clearTimeout(timer); timer = setTimeout(() => { away(true); open(); }, patience); };
	const open = () => {
		close();
		timer = setTimeout(stalled, 3000);
		let worked = false;
		source = new EventSource(path);
		source.addEventListener('message', e => { worked = true; heard(); show(JSON.parse(e.data)); });
		source.addEventListener('alive', heard);
		source.addEventListener('gone', () => { away(false); close(); gone('There is no such table.'); });
		// EventSource does not reconnect by itself after an HTTP error, such as a proxy's 502.
		// Every deploy ends the stream, so the player is told only if the next attempt fails.
		source.addEventListener('error', () => {
			close();
			if (!worked) away(true);
			timer = setTimeout(open, worked ? 200 * Math.random() : 700);
		});
	};
	open();
	return close;
}

/**
 * poll asks for a table a few times a second. It returns a function that stops it.
 * @param {string} path
 * @param {(table: object) => void} show
 * @param {(message: string) => void} failed is called with the server's error message
 * @returns {() => void}
 */
function poll(path, show, failed) {
	let stopped = false, timer;
	const next = () => ask(path).then(table => stopped || show(table), e => stopped || failed(e.message))
		.finally(() => { if (!stopped) timer = setTimeout(next, 300); });
	next();
	return () => { stopped = true; clearTimeout(timer); };
}
