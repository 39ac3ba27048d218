// What the page asks the server, and whether the server answers.

const pause = () => new Promise(done => setTimeout(done, 1000));
const patience = 5000; // each stream has a message a second

let silent = 0, tell = () => {};

// onSilence sets what is called with a time and a reason, or '', when nothing comes from the server since then, and without them once something comes again.
export function onSilence(fn) { tell = fn; }

function lost(why = '', since = Date.now()) { tell((silent ||= since), why); }

function found() {
	if (!silent) return;
	silent = 0;
	tell();
}

export function address(view, query = {}) {
	const q = new URLSearchParams(Object.entries(query).filter(([, v]) => v !== undefined && v !== null && v !== ''));
	return './' + view + (String(q) ? '?' + q : '');
}

// ask returns the JSON of an address of the page. It waits for a server that is away.
export async function ask(view, query = {}, signal) {
	for (;; await pause()) {
		let r, text;
		try {
			r = await fetch(address(view, query), { headers: { Accept: 'application/json' }, signal });
			text = await r.text();
		} catch (e) {
			if (signal?.aborted) throw e;
			continue;
		}
		if (r.status < 502 || r.status > 504) return answer(r, text); // otherwise its database is closed, or a proxy waits for it too
		try { answer(r, text); } catch (e) { lost(e.message); }
	}
}

// post sends an action, once: a second time could do it twice.
export async function post(action) {
	let r, text;
	try {
		r = await fetch(address('action'), { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(action) });
		text = await r.text();
	} catch {
		throw new Error('The server did not answer.' + (action.dry_run ? '' : ' It may have done it: look before you try again.'));
	}
	return answer(r, text);
}

// recordAt returns the number of the record that an address names, which may name a time.
export const recordAt = async (kind, id, at) => (at && !/^\d+$/.test(at) ? (await ask('machine', { kind, id, at })).seq : at);

function answer(r, text) {
	let a;
	try { a = read(text); } catch { a = { error: text.trim() }; }
	if (!r.ok) throw new Error(a.error || r.statusText);
	return a;
}

// read reads JSON. Whole numbers that JavaScript would round, as some ids are, become texts with all their digits.
function read(text) {
	const exact = (_, v, at) => (typeof v === 'number' && !Number.isSafeInteger(v) && /^-?\d+$/.test(at?.source) ? at.source : v);
	return JSON.parse(text, /\d{17}|9\d{15}/.test(text) ? exact : undefined);
}

// listen hears a stream while the page can be seen: a browser has few connections for one server. to returns its address, which counts anew each time it is
// opened, also after the server was away. It returns how to end it.
export function listen(to, events) {
	let request;
	const open = async () => {
		request?.abort();
		if (document.hidden) return;
		const { signal } = (request = new AbortController());
		for (; !signal.aborted; await pause()) {
			try {
				await hear(to(), events, signal);
			} catch (e) {
				if (!signal.aborted) lost(e instanceof TypeError ? '' : e.message); // fetch has a TypeError for a server that it does not reach
			}
		}
	};
	document.addEventListener('visibilitychange', open);
	open();
	return () => { document.removeEventListener('visibilitychange', open); request?.abort(); };
}

// hear calls the functions of the events in a stream until it ends.
async function hear(to, events, signal) {
	let silence;
	const wait = () => { clearTimeout(silence); silence = setTimeout(() => lost('', Date.now() - patience), patience); };
	wait();
	try {
		const r = await fetch(to, { signal });
		if (!r.ok) answer(r, await r.text());
		const parts = r.body.pipeThrough(new TextDecoderStream()).getReader();
		for (let text = ''; ;) {
			const { done, value } = await parts.read();
			if (done) return;
			wait();
			found();
			const messages = (text + value).split('\n\n');
			text = messages.pop();
			for (const m of messages) {
				const [, name, data] = m.match(/^event: (.*)\ndata: (.*)$/s) ?? []; // the first block only sets retry
				queueMicrotask(() => signal.aborted || events[name]?.(JSON.parse(data))); // an error of the page is none of the stream
			}
		}
	} finally {
		clearTimeout(silence);
	}
}
