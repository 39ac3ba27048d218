// The list of machines: those with the latest records, or those whose IDs have a given prefix.
import { el, put, number, ago, date, clock, dot, count, options, walkLinks } from './dom.js';
import { ask, address, listen } from './server.js';
import { whereField } from './finder.js';
import { Mistakes } from './mistakes.js';

export function row(m, phases, kinds) {
	const to = address('machine', { kind: m.kind, id: m.id });
	return el('tr', {},
		el('td', { class: 'id' }, el('div', {}, el('a', { href: to }, m.id), kinds && el('small', {}, m.kind))),
		el('td', {}, m.problem ? el('span', { class: 'bad' }, m.problem) : m.phase && [dot(phases.indexOf(m.phase)), m.phase]),
		el('td', { class: 'n' }, m.seq === undefined ? '' : number(m.seq)),
		el('td', { class: 'n', title: m.updated && date(m.updated) + ' ' + clock(m.updated) }, m.updated && ago(m.updated)));
}

export const head = () => el('thead', {}, el('tr', {}, ['Machine', 'Phase', 'Moves', 'Newest'].map((t, i) => el('th', { class: i > 1 && 'n' }, t))));

const ages = [['', 'Any time'], ['within=10m', 'Last 10 minutes'], ['within=1h', 'Last hour'], ['within=24h', 'Last day'], ['idle=1h', 'Idle for an hour'], ['idle=24h', 'Idle for a day'], ['idle=720h', 'Idle for 30 days']];

export function machines(main, query, { name, condition, about }) {
	name('Machines');
	const id = el('input', { type: 'search', placeholder: 'Id begins with …', value: query.id || '', 'aria-label': 'Id begins with', autocomplete: 'off', spellcheck: false });
	const kind = el('select', { 'aria-label': 'Kind' }), phase = el('select', { 'aria-label': 'Phase' });
	const age = el('select', { 'aria-label': 'Newest record' }, ages.map(([value, text]) => el('option', { value, selected: ['within=' + query.within, 'idle=' + query.idle].includes(value) }, text)));
	const body = el('tbody', {}), foot = el('p', { class: 'foot', role: 'status' });
	const where = whereField(query.where, 'Fields, such as Round=3', () => more(true));
	put(main, el('h1', { class: 'unseen' }, 'Machines'), el('div', { class: 'filters' }, id, where.element, kind, phase, age),
		el('table', { class: 'machines' }, head(), body), foot);

	let kinds = [], next = '', asking = null, seen = new Set(), total = 0, unread, mistakes;
	const phasesOf = name => kinds.find(k => k.name === name)?.phases.map(p => p.name) || [];
	const choose = () => {
		options(phase, 'All phases', [...new Set(kinds.filter(k => !kind.value || k.name === kind.value).flatMap(k => k.phases.map(p => p.name)))], phase.value || query.phase);
		phase.hidden = phase.options.length < 2;
	};
	// more appends a page of results. A slow search returns its results in parts.
	const more = async first => {
		asking?.abort();
		const mine = (asking = new AbortController());
		const [by, value] = age.value.split('=');
		const q = { id: id.value, kind: kind.value, phase: phase.value, where: where.text(), [by || 'within']: value };
		if (first) {
			next = ''; seen = new Set(); unread = 0; mistakes = new Mistakes(q.where);
			history.replaceState(null, '', address('machines', q));
		}
		try {
			for (let found = 0, rounds = 0; found < 40 && rounds < 100; rounds++) {
				const a = await ask('machines', { ...q, next }, mine.signal);
				const fresh = a.machines.filter(m => !seen.has(m.kind + '/' + m.id));
				fresh.forEach(m => seen.add(m.kind + '/' + m.id));
				const rows = fresh.map(m => row(m, phasesOf(m.kind), kinds.length > 1));
				first && rounds === 0 ? put(body, rows) : body.append(...rows);
				unread += a.unread;
				mistakes.add(a);
				found += fresh.length;
				if (!(next = a.next)) break;
				put(foot, 'Searching …');
			}
			put(foot, next ? el('button', { onclick: () => more() }, 'More') : seen.size ? number(seen.size) + (id.value || phase.value || age.value || q.where ? ' found' : ' machines') : mistakes.advice || 'No machine matches.',
				unread > 0 && el('small', {}, count(unread, 'machine'), ' omitted: the latest state cannot be rebuilt here.'));
			asking = null;
		} catch (e) {
			if (mine.signal.aborted) return;
			if (first) put(body);
			put(foot, el('span', { class: 'bad' }, e.message));
		}
	};
	about.then(o => {
		kinds = o.kinds;
		total = kinds.reduce((n, k) => n + k.machines, 0);
		id.placeholder = 'Id begins with … (' + number(total) + ' machines)';
		options(kind, 'All kinds', kinds.map(k => k.name), query.kind);
		kind.hidden = kinds.length < 2;
		choose();
		more(true);
	});
	let typing;
	id.addEventListener('input', () => { clearTimeout(typing); typing = setTimeout(more, 120, true); });
	kind.addEventListener('change', () => { query.phase = ''; choose(); more(true); });
	for (const s of [phase, age]) s.addEventListener('change', () => more(true));
	const watch = new IntersectionObserver(seen => { if (seen[0].isIntersecting && next && !asking) more(); }, { rootMargin: '400px' });
	watch.observe(foot);
	if (query.find) id.focus();
	const unlisten = listen(() => address('live'), { overview: condition });
	return {
		end: () => { clearTimeout(typing); unlisten(); watch.disconnect(); asking?.abort(); },
		key(e) {
			if (e.key === '/') id.focus();
			return e.key === '/' || walkLinks(body, e);
		},
	};
}
