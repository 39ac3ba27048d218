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
		away(text === undefined || r.status === 503); // or about to go
		if (!notice.hidden) continue;
		if (!r.ok) throw new Error(text.trim() || r.statusText);
		return JSON.parse(text);
	}
}

// act does something for the player. It may be sent again: the server knows by the number of the newest record that it is the same move.
export const act = (path, what) => ask(path, { method: 'POST', body: JSON.stringify(what) });

// watch calls show with the table now and after each change, while the page can be seen: a browser has few connections for a server. gone is called with a text if there
// is no such table.
export function watch(id, show, gone) {
	let request;
	const open = async () => {
		request?.abort();
		if (document.hidden) return;
		const { signal } = (request = new AbortController());
		for (; !signal.aborted; await pause()) {
			try {
				const r = await fetch('watch?id=' + encodeURIComponent(id), { signal });
				if (r.status === 404) return gone((await r.text()).trim());
				if (r.ok) await hear(r.body, show);
			} catch { /* it is away */ }
			if (!signal.aborted) away(true);
		}
	};
	document.addEventListener('visibilitychange', open);
	open();
}

// hear reads server-sent events until they end, or until nothing has come for too long.
async function hear(body, show) {
	const parts = body.pipeThrough(new TextDecoderStream()).getReader();
	for (let text = ''; ;) {
		let silence;
		const { done, value } = await Promise.race([parts.read(), new Promise(ends => { silence = setTimeout(ends, patience, { done: true }); })]);
		clearTimeout(silence);
		if (done) return void parts.cancel().catch(() => {});
		away(false);
		const events = (text + value).split('\n\n');
		text = events.pop();
		const newest = events.findLast(e => e.startsWith('data: '));
		if (newest) queueMicrotask(() => show(JSON.parse(newest.slice(6)))); // an error of the page is none of the connection
	}
}
