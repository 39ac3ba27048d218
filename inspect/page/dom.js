// DOM helpers, and formatting of numbers and times. All text becomes text nodes, so it can never be
// interpreted as markup.

const svgNames = new Set(['svg', 'path', 'line', 'circle', 'rect', 'text', 'g']);

// el creates an element. Names that start with "on" are listeners, class and ARIA names are
// attributes, and the rest are properties.
export function el(name, properties, ...children) {
	const svg = svgNames.has(name);
	const e = svg ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
	for (const [key, value] of Object.entries(properties || {})) {
		if (value === undefined || value === null || value === false) continue;
		if (key.startsWith('on')) e.addEventListener(key.slice(2), value);
		else if (key === 'style') for (const [k, v] of Object.entries(value)) e.style.setProperty(k, v);
		else if (svg || key === 'class' || key === 'role' || key === 'for' || key === 'list' || key.includes('-')) e.setAttribute(key, value);
		else e[key] = value;
	}
	put(e, ...children);
	return e;
}

// put replaces the children of an element.
export function put(e, ...children) {
	e.replaceChildren(...children.flat(9).filter(c => c !== undefined && c !== null && c !== false));
	return e;
}

const integers = new Intl.NumberFormat('en-US');

export const number = n => integers.format(Math.round(n));

export function count(n, one, many = one + 's') { return number(n) + ' ' + (n === 1 ? one : many); }

export function bytes(n) {
	const units = ['B', 'KB', 'MB', 'GB', 'TB'];
	let u = 0;
	while (n >= 1000 && u < units.length - 1) { n /= 1000; u++; }
	return (u && n < 10 ? n.toFixed(1) : Math.round(n)) + ' ' + units[u];
}

// span formats a duration, given in seconds, with two or three digits.
export function span(s) {
	if (s < 0.001) return Math.round(s * 1e6) + ' µs';
	if (s < 1) return (s < 0.01 ? (s * 1000).toFixed(1) : Math.round(s * 1000)) + ' ms';
	if (s < 60) return (s < 10 ? s.toFixed(1) : Math.round(s)) + ' s';
	if (s < 3600) return Math.round(s / 60) + ' min';
	if (s < 86400 * 2) return Math.round(s / 3600) + ' h';
	return Math.round(s / 86400) + ' days';
}

export function ago(time) {
	const s = (Date.now() - new Date(time)) / 1000;
	return s < 2 ? 'now' : span(s) + ' ago';
}

const two = n => String(n).padStart(2, '0');
const months = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

export function clock(t, ms) {
	const d = new Date(t);
	return two(d.getHours()) + ':' + two(d.getMinutes()) + ':' + two(d.getSeconds()) + (ms ? '.' + String(d.getMilliseconds()).padStart(3, '0') : '');
}

export function date(t) { const d = new Date(t); return d.getDate() + ' ' + months[d.getMonth()] + ' ' + d.getFullYear(); }

// Phases are assigned colours in the order in which a machine passes through them.
const hues = [[0.72, 0.025, 260], [0.79, 0.12, 85], [0.71, 0.13, 40], [0.66, 0.13, 300], [0.67, 0.13, 258], [0.75, 0.095, 190], [0.73, 0.13, 150], [0.66, 0.13, 5], [0.8, 0.12, 120], [0.62, 0.07, 60]];

const colours = [];

export function colour(place) {
	if (place < 0) return 'oklch(0.7 0 0)';
	const [l, c, h] = hues[place % hues.length];
	return (colours[place] ||= `oklch(${l - 0.12 * (Math.floor(place / hues.length) % 3)} ${c} ${h})`);
}

// soon returns a function that calls fn once before the next frame, however often it is called.
export function soon(fn) {
	let waits = 0;
	return () => { waits ||= requestAnimationFrame(() => { waits = 0; fn(); }); };
}

/**
 * throttled returns a function that calls fn at once, but at most once in each interval. A call that
 * comes too early is made at the end of the interval.
 * @param {() => void} fn
 * @param {number} interval in milliseconds
 */
export function throttled(fn, interval) {
	let resting = false, wanted = false;
	return function call() {
		wanted = resting;
		if (resting) return;
		resting = true;
		setTimeout(() => { resting = false; if (wanted) call(); }, interval);
		fn();
	};
}

// eventName returns the name of a record's event. The library's own events are in parentheses, as
// in the timeline.
export function eventName(r) {
	if (isNewGame(r)) return '(new game)';
	return r.event[0] === '_' ? '(' + (r.reason && r.reason !== 'created' ? r.reason : r.event.slice(1)) + ')' : r.event;
}

// isNewGame reports whether a record starts another game under an ID that was in use.
export const isNewGame = r => ['changed', '_replaced'].includes(r?.event) && !!r.tags?.includes('new game');

// options fills a select with names, after a first entry that stands for all of them. A value that
// is not among the names is added, because it still acts as a filter.
export function options(select, all, names, value) {
	return put(select, all && el('option', { value: '' }, all), [...new Set([...names, value])].filter(Boolean).map(n => el('option', { value: n, selected: n === value }, n)));
}

// walkLinks moves the focus through the links of a list, and reports whether it handled the key.
export function walkLinks(list, e) {
	const links = [...list.querySelectorAll('a')], by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[e.key];
	if (by) links[Math.max(0, Math.min(links.length - 1, links.indexOf(document.activeElement) + by))]?.focus();
	return !!by;
}

export function dot(place) { return el('i', { class: 'dot', style: { background: colour(place) } }); }
