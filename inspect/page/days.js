// Statistics: the records per day, how long they took, and the most frequent events, phase changes
// and actors.
import { el, put, number, count, span, date, dot, eventName, options } from './dom.js';
import { ask, address, listen } from './server.js';
import { ceiling } from './plot.js';

const day = 86400e3, leastDays = 14, mostDays = 4000;
const dayOf = ms => new Date(ms).toISOString().slice(0, 10);
const written = d => date(d.name + 'T12:00');
const took = s => (s ? span(s) : '–');

export function days(main, query, { name, condition, about, visit }) {
	name('Days');
	const ranges = new Map([['', 'All days'], ...[7, 30, 90, 365].map(n => [dayOf(Date.now() - (n - 1) * day), `Last ${n} days`])]);
	if (query.since && !ranges.has(query.since)) ranges.set(query.since, 'Since ' + query.since);
	const kind = el('select', { name: 'kind', 'aria-label': 'Kind', hidden: true });
	const since = el('select', { name: 'since', 'aria-label': 'Days' }, [...ranges].map(([value, text]) => el('option', { value, selected: value === query.since }, text)));
	const said = el('p', { role: 'status' }), body = el('div', {});
	put(main, el('h1', { class: 'unseen' }, 'Days'), el('div', { class: 'filters', onchange: () => load() }, kind, since, said), body);
	let kinds, asking;

	async function load(all) {
		asking?.abort();
		const { signal } = (asking = new AbortController()), q = { kind: kind.value, since: since.value, until: query.until };
		history.replaceState(null, '', address('days', { ...q, all }));
		put(said, 'Counting …');
		try {
			const c = await ask('days', { ...q, all }, signal);
			put(said, c.partial ? [`Partial result: counting stopped at machine ${number(c.machines)}.`, el('button', { name: 'all', onclick: () => load(1) }, 'Count all')] : c.days.length ? count(c.machines, 'machine') + ', days in UTC' : 'There are no records.',
				c.lost > 0 && el('span', { class: 'bad' }, ` · ${count(c.lost, 'record')} cannot be read`),
				c.compacted > 0 && ` · without the archived or compacted records of ${count(c.compacted, 'machine')}`);
			put(body, c.days.length > 0 && draw(c, filter => address('records', { ...q, ...filter })));
		} catch (e) {
			if (!signal.aborted) { put(said, el('span', { class: 'bad' }, e.message)); put(body); }
		}
	}

	function draw(c, records) {
		const all = everyDay(c.days), open = d => visit(records({ since: d.name, until: d.name + 'T23:59:59Z' }));
		const phase = name => dot(kinds.find(k => k.name === c.kind)?.phases.findIndex(p => p.name === name) ?? -1);
		return [
			el('section', { class: 'figures' }, figure('Records', ['records'], n => number(n || 0), all, c.all, open), figure('Time between moves', ['p50', 'p95'], took, all, c.all, open)),
			el('div', { class: 'lists' },
				list('Events', c.events, true, e => el('a', { href: records({ event: e.name }) }, eventName({ event: e.name }))),
				list('Changes of phase', c.paths, true, p => el('a', { href: records({ from: p.from, to: p.name }) }, phase(p.name), `${p.from || '–'} → ${p.name || '–'}`)),
				list('Actors', c.actors, false, a => el('a', { href: records({ actor: a.name }) }, a.name))),
		];
	}

	about.then(o => {
		kinds = o.kinds;
		options(kind, false, kinds.map(k => k.name), query.kind || kinds.find(k => k.machines)?.name);
		kind.hidden = kind.options.length < 2;
		load(query.all);
	});
	const unlisten = listen(() => address('live'), { overview: condition });
	return { end() { unlisten(); asking?.abort(); } };
}

// everyDay adds the days without records, unless there are too many to display.
function everyDay(days) {
	const last = Date.parse(days.at(-1).name), n = Math.max(leastDays, (last - Date.parse(days[0].name)) / day + 1), known = new Map(days.map(d => [d.name, d]));
	return n > mostDays ? days : Array.from({ length: n }, (_, i) => dayOf(last - (n - 1 - i) * day)).map(name => known.get(name) || { name });
}

// figure draws a bar for each day. Above the bars are the values of the day selected with the
// pointer or the arrow keys, or otherwise those of all days.
function figure(title, keys, write, days, all, open) {
	const high = ceiling(Math.max(1e-6, ...days.map(d => d[keys.at(-1)] || 0))), heading = el('h2', {}), values = el('div', { class: 'values' }), last = days.length - 1;
	let at = last;
	const bars = days.map((d, i) => el('span', { onpointerenter: () => point(i), onclick: e => e.pointerType === 'mouse' && open(d) }, keys.toReversed().map(k => d[k] && el('i', { style: { height: (100 * d[k]) / high + '%' } }))));
	const plot = el('div', { class: 'days', role: 'slider', tabIndex: 0, 'aria-label': title + ' by day', 'aria-valuemin': 0, 'aria-valuemax': last,
		onfocus: () => point(at), onblur: () => point(), onpointerleave: () => point(),
		onkeydown(e) {
			const to = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: last }[e.key];
			if (e.key === 'Enter') open(days[at]);
			else if (to !== undefined) { point(Math.max(0, Math.min(last, to))); e.preventDefault(); }
		} }, bars);
	function point(i) {
		bars[at].className = '';
		if (days[i]) bars[(at = i)].className = 'now';
		put(heading, title, days[i] && ' on ' + written(days[i]));
		put(values, keys.map(k => el('span', { class: 'value' }, write((days[i] || all)[k]), keys.length > 1 && el('small', {}, k))));
		plot.ariaValueNow = at;
		plot.ariaValueText = written(days[at]) + ': ' + keys.map(k => write(days[at][k]) + ' ' + k).join(', ');
	}
	point();
	return el('div', { class: 'figure' }, heading, values, el('div', { class: 'plot' }, plot, el('span', { class: 'top' }, write(high))), el('div', { class: 'axis' }, [days[0], days[last]].map(d => el('span', {}, written(d)))));
}

function list(title, rows, timed, link) {
	const times = timed ? ['p50', 'p95'] : [];
	return rows.length > 0 && el('table', { class: 'counts' }, el('thead', {}, el('tr', {}, el('th', {}, title), ['Records', ...times].map(t => el('th', { class: 'n' }, t)))),
		el('tbody', {}, rows.map(r => el('tr', {}, el('td', {}, link(r)), [number(r.records), ...times.map(k => took(r[k]))].map(t => el('td', { class: 'n' }, t))))));
}
