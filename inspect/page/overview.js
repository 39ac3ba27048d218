// The overview: the database's current activity, contents and health.
import { el, put, number, count, bytes, span, ago, dot, colour } from './dom.js';
import { address, listen } from './server.js';
import { plot } from './plot.js';
import { act } from './actions.js';
import { head, row } from './machines.js';

let samples = []; // kept while another view is shown

export function overview(main, _, { name, condition, about }) {
	name();
	const writes = figure('Writes a second'), latency = figure('Until on disk', 'p50', 'p99');
	const kinds = el('div', {}), facts = el('dl', { class: 'facts' }), health = el('div', { class: 'reasons' }), latest = el('tbody', {});
	const backup = el('button', { name: 'backup', hidden: true, onclick: () => act() }, 'Back up now …');
	const plots = el('section', { class: 'activity', hidden: true }, writes.element, latency.element);
	const quiet = el('p', { class: 'quiet' });
	about.then(o => { backup.hidden = !o.actions; });
	put(main, el('h1', { class: 'unseen' }, 'Overview'),
		el('div', { class: 'columns' },
			el('div', {},
				el('section', {}, el('h2', {}, 'Machines by phase'), kinds),
				el('section', {}, el('h2', {}, 'Latest', el('a', { href: address('machines') }, 'All machines')), el('table', { class: 'machines' }, head(), latest))),
			el('aside', {}, health, facts, backup, quiet, plots))); // The plots come last, so that nothing moves when they appear.

	const show = o => {
		condition(o);
		readOnly = o.read_only;
		draw();
		put(kinds, o.kinds.length ? o.kinds.map(kind) : el('p', { class: 'none' }, 'There are no machines yet.'));
		put(health, el('h2', {}, el('i', { class: 'health ' + o.health.status }), { good: 'All is well', degraded: 'Needs a look soon', failing: 'Failing' }[o.health.status]),
			o.health.reasons.map(r => el('p', {}, r.text)));
		put(facts, factsOf(o));
	};
	const draw = () => {
		const last = samples.at(-1);
		plots.hidden = readOnly || samples.length < 2 || !samples.some(s => s.writes > 0);
		quiet.hidden = !plots.hidden;
		put(quiet, readOnly ? 'The database is open read-only, and no running server is attached.' : 'Plots appear here with the next writes.');
		if (plots.hidden) return;
		writes.show([samples.map(s => s.writes)], [number(last.writes)], number);
		latency.show([samples.map(s => s.p99), samples.map(s => s.p50)], [last.writes ? span(last.p50 / 1000) : '–', last.writes ? span(last.p99 / 1000) : '–'], v => span(v / 1000));
	};
	let known = {}, readOnly = false;
	const places = k => known[k] || [];
	const remember = o => { known = Object.fromEntries(o.kinds.map(k => [k.name, k.phases.map(p => p.name)])); };
	draw();
	return { end: listen(() => address('live'), {
		overview: o => { remember(o); renew(() => show(o)); },
		latest: list => renew(() => put(latest, list.map(m => row(m, places(m.kind), Object.keys(known).length > 1)))),
		sample: s => { if (s.time !== samples.at(-1)?.time) samples = samples.slice(-179).concat(s); draw(); },
	}) };
}

// renew calls draw and keeps the focus on the same link or, if that is gone, on the link in its
// position. It does not redraw while a link is being clicked.
function renew(draw) {
	if (document.querySelector('main a:active')) return;
	const links = () => [...document.querySelectorAll('main a')], focused = document.activeElement, place = links().indexOf(focused);
	draw();
	if (!focused.isConnected) (links().find(a => a.href === focused.href) || links()[place])?.focus({ preventScroll: true });
}

// figure is a plot with the latest values above it.
function figure(title, ...names) {
	const p = plot(title, names.length ? 0.1 : undefined), values = el('div', { class: 'values' });
	return {
		element: el('div', { class: names.length ? 'figure two' : 'figure' }, el('h2', {}, title), values, p.element),
		show(series, now, write) {
			put(values, now.map((v, i) => el('span', { class: names[i] ? 'value ' + names[i] : 'value' }, v, names[i] && el('small', {}, names[i]))));
			p.draw(series, write);
		},
	};
}

function kind(k) {
	const phases = k.phases.map((p, place) => ({ ...p, place }));
	const there = phases.filter(p => p.machines > 0);
	const to = phase => address('machines', { kind: k.name, phase });
	return el('div', { class: 'kind' },
		el('h3', {}, el('a', { href: to() }, k.name), el('span', {}, number(k.machines)), !k.registered && el('em', {}, 'not registered: only stored states can be shown')),
		there.length > 0 && el('div', { class: 'bar', 'aria-hidden': 'true' }, there.map(p => el('i', { style: { 'flex-grow': Math.max(p.machines, k.machines / 250), background: colour(p.place) } }))),
		there.length > 0 && el('ul', {}, there.map(p => el('li', {}, el('a', { href: to(p.name) }, dot(p.place), p.name || 'no phase', el('b', {}, number(p.machines)))))));
}

function factsOf(o) {
	const fact = (name, value, more, bad) => [el('dt', {}, name), el('dd', { class: bad && 'bad' }, value, more && el('small', {}, more))];
	const b = o.backup;
	return [
		fact('File', bytes(o.space.file), o.space.free > o.space.file / 10 && bytes(o.space.free) + ' of it free'),
		o.space.disk > 0 && fact('Disk', bytes(o.space.disk_free) + ' free', Math.round((100 * o.space.disk_free) / o.space.disk) + ' % of ' + bytes(o.space.disk)),
		fact('Backup', b.continuous ? 'continuous' : b.newest ? ago(b.newest) : 'none since the start', b.error || (b.continuous && (b.behind_seconds ? span(b.behind_seconds) + ' behind' : 'up to date')), b.error),
		fact('Damage', o.scrub.damaged ? count(o.scrub.damaged, 'value') : 'none found', o.scrub.ended ? 'read ' + ago(o.scrub.ended) : 'no complete scan yet', o.scrub.damaged > 0),
		fact('Quarantine', o.quarantined.length ? count(o.quarantined.length, 'machine') : 'empty', null, o.quarantined.length > 0),
		o.quarantined.slice(0, 50).map((q, i) => el('dd', { class: 'wide' }, el('a', { href: address('machine', { kind: q.kind, id: q.id }) }, q.id), i < 3 && el('small', {}, q.cause))),
		fact('Running', span(o.uptime_seconds)),
	];
}
