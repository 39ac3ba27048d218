// The records of all machines, latest first.
import { el, put, number, count, date, clock, dot, eventName, options, walkLinks } from './dom.js';
import { byline } from './timers.js';
import { ask, address, listen } from './server.js';
import { text } from './text.js';

export function records(main, query, { name, condition, about }) {
	name('Records');
	const select = (name, label) => el('select', { name, 'aria-label': label });
	const input = (name, label, example) => el('input', { type: 'search', name, value: query[name] || '', 'aria-label': label, placeholder: label + (example ? ': ' + example : ''),
		title: example && 'How long ago, such as 10m or 2d, or a date or time in UTC', autocomplete: 'off', spellcheck: false });
	const kind = select('kind', 'Kind'), event = select('event', 'Event'), from = select('from', 'Phase before'), to = select('to', 'Phase after'), id = input('id', 'Machine'), actor = input('actor', 'Actor');
	const fields = [kind, id, event, actor, from, to, options(select('origin', 'Origin'), 'Any origin', ['user', 'system', 'timeout', 'recovery', 'admin'], query.origin),
		input('tag', 'Tag'), input('correlation', 'Correlation'), input('since', 'Since', '2h'), input('until', 'Until', '10m')];
	const body = el('tbody', {}), foot = el('span', { role: 'status' }), button = el('button', { hidden: true, onclick: () => more() }, 'More');
	let kinds = [], next = '', asking, typing, damaged;
	put(main, el('h1', { class: 'unseen' }, 'Records'),
		el('div', { class: 'filters', role: 'search', oninput: e => { if (e.target === kind) choose(filters()); clearTimeout(typing); typing = setTimeout(more, 250, true); } }, fields),
		el('table', { class: 'machines log' }, el('thead', {}, el('tr', {}, ['Machine and move', 'Event', 'Actor', 'Phase', 'Data', 'Time'].map(t => el('th', { class: t === 'Time' && 'n' }, t)))), body),
		el('p', { class: 'foot' }, button, foot));

	const filters = () => Object.fromEntries(fields.map(f => [f.name, f.value]));

	function choose(values) {
		const chosen = kinds.filter(k => !kind.value || k.name === kind.value), phases = chosen.flatMap(k => k.phases.map(p => p.name));
		options(event, 'All events', chosen.flatMap(k => k.events || []), values.event);
		options(from, 'From phase', phases, values.from);
		options(to, 'To phase', phases, values.to);
	}

	function row(r, changes) {
		const data = [r.because || r.error, changes || (r.large ? 'too long for this list' : r.event[0] !== '_' && Object.keys(r.data ?? {}).length > 0 && text(r.data))].filter(Boolean).join(' · ');
		return el('tr', {},
			el('td', { class: 'id' }, el('a', { href: address('machine', { kind: r.kind, id: r.id, at: r.seq }) }, el('span', { title: r.id }, r.id), el('small', {}, number(r.seq))), !kind.value && el('small', {}, r.kind)),
			el('td', {}, eventName(r)), el('td', { title: r.actor }, byline(r.actor, r.origin === 'timeout')), el('td', {}, r.to && [dot(kinds.find(k => k.name === r.kind)?.phases.findIndex(p => p.name === r.to) ?? -1), r.to]),
			el('td', { title: data }, data), el('td', { class: 'n' }, date(r.time) !== date(Date.now()) && el('small', {}, date(r.time)), clock(r.time)));
	}

	/**
	 * Says that nothing was found, and what may be wrong with the actor.
	 * @param {string} [similar] an actor that differs only in case
	 */
	function noMatch(similar) {
		if (!similar) return 'No record matches.' + (actor.value && ' An actor must be written in full, in the same letter case.');
		return ['No record matches. ', el('button', { onclick: () => { actor.value = similar; actor.focus(); more(true); } }, `Show the records of “${similar}”`)];
	}

	async function more(first) {
		asking?.abort();
		const { signal } = (asking = new AbortController());
		if (first) {
			next = ''; damaged = [];
			history.replaceState(null, '', address('records', filters()));
			put(body);
			put(foot, 'Searching …');
			button.hidden = true;
		}
		try {
			const a = await ask('records', { ...filters(), next, changes: 1 }, signal), rows = a.records.map((r, i) => row(r, a.changes?.[i]));
			body.append(...rows);
			if (!first) rows[0]?.querySelector('a').focus({ preventScroll: true });
			damaged.push(...a.damaged);
			button.hidden = !(next = a.next);
			put(foot, !next && (body.rows.length ? count(body.rows.length, 'record') : noMatch(a.similar_actor)), damaged.length > 0 && el('small', { class: 'bad' }, 'Records are missing: ', damaged[0], damaged.length > 1 && ` (and ${damaged.length - 1} more)`));
		} catch (e) {
			if (!signal.aborted) put(foot, el('span', { class: 'bad' }, e.message));
		}
	}

	about.then(o => {
		kinds = o.kinds;
		options(kind, kinds.length !== 1 && 'All kinds', kinds.map(k => k.name), query.kind);
		kind.hidden = kind.options.length < 2;
		choose(query);
		more(true);
	});
	const unlisten = listen(() => address('live'), { overview: condition });
	return {
		end() { clearTimeout(typing); unlisten(); asking?.abort(); },
		download: () => address('download', filters()),
		key(e) {
			if (e.key === '/') id.focus();
			return e.key === '/' || walkLinks(body, e);
		},
	};
}
