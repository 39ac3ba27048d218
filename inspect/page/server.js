// Requests to the server, and tracking of whether it responds.
import { token } from './token.js';

/** @param {number} [ms] */
const pause = (ms = 1000) => new Promise(done => setTimeout(done, ms));
const patience = 5000; // milliseconds after which an unanswered poll is reported

let silent = 0, tell = () => {};
let retrying = 0; // the number of requests that wait for their next attempt

// isAway reports whether the server has stopped answering.
export const isAway = () => silent > 0 || retrying > 0;

async function beforeRetry() {
	retrying++;
	await pause();
	retrying--;
}

// onSilence sets the callback for outages. When the server stops sending updates, fn is called with
// the time when that began and a reason, which may be ''. When updates resume, it is called without
// arguments.
export function onSilence(fn) { tell = fn; }

function lost(why = '', since = Date.now()) { tell((silent ||= since), why); }

function found() {
	if (!silent) return;
	silent = 0;
	tell();
}

/**
 * send is like fetch, but adds the token. It follows no redirect with it, such as to a login page.
 * @param {string} to
 * @param {RequestInit & {headers?: Record<string, string>}} options
 */
const send = (to, options) => fetch(to, token() ? { ...options, headers: { ...options.headers, 'Savepoint-Token': token() }, redirect: 'error' } : options);

export function address(view, query = {}) {
	const q = new URLSearchParams(Object.entries(query).filter(([, v]) => v !== undefined && v !== null && v !== ''));
	return './' + view + (String(q) ? '?' + q : '');
}

// ask fetches the JSON of one of the inspector's URLs. It retries while the server is unreachable
// or refuses access, which ends when another window is given the token.
export async function ask(view, query = {}, signal) {
	for (let refused = false; ; await beforeRetry()) {
		let r, text;
		try {
			r = await send(address(view, query), { headers: { Accept: 'application/json' }, signal });
			text = await r.text();
		} catch (e) {
			if (signal?.aborted) throw e;
			continue;
		}
		if (r.ok && refused) found();
		if (![403, 502, 503, 504].includes(r.status)) return answer(r, text); // 503 is a closed database. 502 and 504 come from a proxy.
		refused = true;
		try { answer(r, text); } catch (e) { lost(e.message); }
	}
}

// post sends an action. It never retries, because that could perform the action twice.
export async function post(action) {
	let r, text;
	try {
		r = await send(address('action'), { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(action) });
		text = await r.text();
	} catch {
		throw new Error('The server did not answer.' + (action.dry_run ? '' : ' The action may have succeeded: check before you retry.'));
	}
	return answer(r, text);
}

// recordAt returns the seq of the record that a URL refers to, either by seq or by time.
export const recordAt = async (kind, id, at) => (at && !/^\d+$/.test(at) ? (await ask('machine', { kind, id, at })).seq : at);

function answer(r, text) {
	let a;
	try { a = read(text); } catch { a = { error: r.headers.get('Content-Type')?.startsWith('text/html') ? `${r.status} ${r.statusText}` : text.trim() }; } // such as a proxy's error page
	if (!r.ok) throw Object.assign(new Error(a.error || r.statusText), { why: a.why });
	return a;
}

// read parses JSON. Integers that JavaScript would round, such as some IDs, become strings with all
// their digits.
function read(text) {
	const exact = (_, v, at) => (typeof v === 'number' && !Number.isSafeInteger(v) && /^-?\d+$/.test(at?.source) ? at.source : v);
	return JSON.parse(text, /\d{17}|9\d{15}/.test(text) ? exact : undefined);
}

/**
 * listen polls a URL while the page is visible, and calls a function for each event in the
 * responses. It uses no stream, because a browser has only six connections to a server for all of its
 * windows, and because proxies and middleware often buffer streams.
 * @param {() => string} to returns the URL, before each poll
 * @param {Record<string, (data: any) => void>} events by name
 * @param {number} [every] milliseconds between polls; up to five times as many while nothing happens
 * @returns {() => void} a function that stops polling
 */
export function listen(to, events, every = 1000) {
	let request;
	const open = async () => {
		request?.abort();
		if (document.hidden) return;
		const { signal } = (request = new AbortController());
		for (let quiet = 0; !signal.aborted;) {
			const start = Date.now(), news = await poll(to(), signal);
			for (const [name, data] of news ?? []) queueMicrotask(() => signal.aborted || events[name]?.(data)); // An exception must not end the loop.
			quiet = news?.length ? 0 : Math.min(quiet + 1, 4);
			await pause(news ? Math.max(every * (1 + quiet), Math.min(4 * (Date.now() - start), 2000)) : 1000); // A busy server is asked less often.
		}
	};
	document.addEventListener('visibilitychange', open);
	open();
	return () => { document.removeEventListener('visibilitychange', open); request?.abort(); };
}

/**
 * poll returns the current events at a URL, or undefined after it has reported a failure.
 * @param {string} to
 * @param {AbortSignal} signal
 * @returns {Promise<[string, any][] | undefined>}
 */
async function poll(to, signal) {
	const silence = setTimeout(() => lost('', Date.now() - patience), patience);
	try {
		const r = await send(to + (to.includes('?') ? '&' : '?') + 'poll', { signal });
		const news = answer(r, await r.text());
		if (news.error !== undefined) throw new Error('unexpected answer; reload the page'); // such as a login form
		found();
		return Object.entries(news);
	} catch (e) {
		if (!signal.aborted) lost(e instanceof TypeError ? '' : e.message); // fetch throws a TypeError if the server is unreachable
	} finally {
		clearTimeout(silence);
	}
}
