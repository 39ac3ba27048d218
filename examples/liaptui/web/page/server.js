// What the pages ask the server. When it is away they say so, try again by themselves, and go on.
import { at, put } from './dom.js';

const pause = () => new Promise(done => setTimeout(done, 700));
const patience = 12000; // there is a sign of the server every 5 s

const notice = at('notice');

// isLocal says whether the server is on this computer. Only then it shows all hands of a game, with package inspect.
export const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);

function away(is) {
	if (notice.hidden === !is) return;
	notice.hidden = !is;
	put(notice, is && 'The server is away. Trying again …');
	document.body.classList.toggle('away', is);
}

// ask returns what the server answers. Where no answer came it asks again.
export async function ask(path, options) {
	for (;; await pause()) {
		let r, text;
		try {
			r = await fetch(path, options);
			text = await r.text();
		} catch { /* it is away */ }
		away(text === undefined || r.status >= 502 && r.status <= 504); // it is stopping, or a proxy cannot reach it
		if (!notice.hidden) continue;
		if (!r.ok) throw new Error(text.trim() || r.statusText);
		return JSON.parse(text);
	}
}

// act sends a move. It is safe to repeat: the server recognizes the move by its Nonce.
export const act = (path, what) => ask(path, { method: 'POST', body: JSON.stringify(what) });

// watch calls show with the table now and after each change, or gone with a message if there is no
// such table. A hidden page disconnects, because a browser has few connections per server.
export function watch(id, show, gone) {
	let source, timer;
	const reopenIn = ms => { clearTimeout(timer); timer = setTimeout(() => { away(true); open(); }, ms); };
	const close = () => { clearTimeout(timer); source?.close(); };
	const heard = () => { away(false); reopenIn(patience); };
	const open = () => {
		close();
		if (document.hidden) return;
		reopenIn(patience);
		source = new EventSource('watch?id=' + encodeURIComponent(id));
		source.addEventListener('message', e => { heard(); show(JSON.parse(e.data)); });
		source.addEventListener('alive', heard);
		source.addEventListener('gone', () => { away(false); close(); gone('There is no such table.'); });
		// EventSource does not reconnect by itself after an HTTP error, such as a proxy's 502.
		source.addEventListener('error', () => { close(); away(true); reopenIn(700); });
	};
	document.addEventListener('visibilitychange', open);
	open();
}
