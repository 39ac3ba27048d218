// The page's shell: routing from URL to view, the header, and the keys that all views share.
import { el, put, clock } from './dom.js';
import { ask, address, onSilence } from './server.js';
import { withToken } from './token.js';
import { overview } from './overview.js';
import { machines } from './machines.js';
import { machine } from './machine.js';
import { records } from './records.js';
import { days } from './days.js';

const views = { '': overview, machines, machine, records, days };
const nav = el('nav', { 'aria-label': 'Views' });
const status = el('a', { class: 'status', href: address('') });
const notice = el('p', { class: 'notice', role: 'status' });
const main = el('main', {});
const help = el('dialog', { class: 'help', 'aria-label': 'Keys' });
put(document.body,
	el('header', {},
		el('a', { class: 'brand', href: address(''), title: 'Overview' },
			el('svg', { viewBox: '0 0 20 16', width: 20, height: 16, 'aria-hidden': 'true' },
				el('path', { d: 'M1 8h18', class: 'rail' }), el('circle', { cx: 12, cy: 8, r: 4 })),
			'savepoint'),
		nav, el('a', { class: 'json', href: '', target: '_blank', title: 'What this page shows, as JSON', onclick: e => { lend(e.target, asJSON()); } }, 'JSON'),
		el('a', { class: 'download', href: '', download: 'savepoint.json', title: 'Save as JSON', onclick: e => { lend(e.target, shown.download?.() || asJSON()); } }, 'Download'), status),
	notice, main, help);

let shown = {}, leaving;

const asJSON = () => location.pathname + (location.search ? location.search + '&' : '?') + 'json';

// lend gives a link the token for one click, so that copying the link does not reveal it.
function lend(link, to) {
	link.href = withToken(to);
	setTimeout(() => { link.href = to; });
}

// show renders the view for the current URL.
function show() {
	const name = location.pathname.slice(location.pathname.lastIndexOf('/') + 1);
	const query = Object.fromEntries(new URLSearchParams(location.search));
	shown.end?.();
	document.querySelector('dialog.action')?.remove();
	leaving?.abort();
	const { signal } = (leaving = new AbortController());
	const about = new Promise(done => { ask('', {}, signal).then(done, e => signal.aborted || put(notice, e.message)); }); // never resolves if the user has left the view
	about.then(condition);
	main.className = name || 'overview';
	put(main);
	shown = (views[name] || overview)(main, query, { name: title => { document.title = title ? title + ' · savepoint' : 'savepoint'; }, condition, about, visit: go }) || {};
	put(nav, [['', 'Overview'], ['machines', 'Machines'], ['records', 'Records'], ['days', 'Days']].map(([to, text]) =>
		el('a', { href: address(to), 'aria-current': to === (name === 'machine' ? 'machines' : name) && 'page' }, text)));
}

// condition shows the file and its health in the header.
function condition(o) {
	put(status, el('span', { class: 'file' }, o.path.split('/').pop()), el('i', { class: 'health ' + o.health.status }), o.health.status);
	status.title = o.path + '\n' + (o.health.reasons.map(r => r.text).join('\n') || 'no problems');
}

// Live data is greyed out while the server sends no updates.
onSilence((since, why) => {
	document.body.classList.toggle('silent', !!since);
	put(notice, since && [el('i', { class: 'health failing' }), why ? 'No updates since ' + clock(since) + '. The server reports: ' + why : 'The server has not answered since ' + clock(since) + '. This page will resume when it does.']);
	if (since) return;
	ask('').then(condition, () => {});
	shown.back?.();
});

function go(to) { history.pushState(null, '', to); show(); scrollTo(0, 0); }

addEventListener('popstate', show);
document.addEventListener('click', e => {
	const a = e.target.closest?.('a[href]');
	if (!a || e.defaultPrevented || e.button || e.metaKey || e.ctrlKey || e.shiftKey || a.target || a.download || a.origin !== location.origin) return;
	e.preventDefault();
	go(a.href);
});

const keys = [
	['← →', 'one move back or forward'], ['⇧ ← →', 'ten moves'], ['Home End', 'the first or the latest move'], ['Space', 'play, or stop'],
	['C', 'compare other moves with this one'], ['+ −', 'zoom the timeline'], ['/', 'find a machine, or moves'], ['A', 'actions, where they are allowed'], ['G', 'the list of machines'], ['?', 'these keys'],
];
put(help, el('h2', {}, 'Keys'), el('dl', {}, keys.map(([k, what]) => [el('dt', {}, k.split(' ').map(x => el('kbd', {}, x))), el('dd', {}, what)])),
	el('button', { onclick: () => help.close() }, 'Close'));

addEventListener('keydown', e => {
	if (e.metaKey || e.ctrlKey || e.altKey || document.querySelector('dialog[open]')) return;
	if (e.target.matches?.('input, select, textarea')) {
		if (e.key === 'Escape') e.target.blur();
		return;
	}
	if (e.key === '?') help.showModal();
	else if (e.key === 'g') go(address('machines'));
	else if (shown.key?.(e)) { /* the view handled the key */ } else if (e.key === '/') go(address('machines', { find: 1 }));
	else return;
	e.preventDefault();
});

show();
