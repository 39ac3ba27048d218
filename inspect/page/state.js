// Draws a state or an event, and highlights what has changed in it.
import { el, put, number, count } from './dom.js';
import { child, entries, entry, isMap, isScalar, uniqueField, unknown } from './diff.js';
import { boardOf, maxSide } from './board.js';
import { excerpt, link, redrawable } from './excerpt.js';
import { grid } from './grid.js';
import { pathText } from './path.js';
import { isPoint, maxText, text } from './text.js';

export { changes, changeList } from './changes.js';
export { text, unknown };

/** @typedef {import('./diff.js').Entry} Entry */
/** @typedef {(string|number)[]} Path */

/** @type {Record<string, import('./excerpt.js').Limits>} */
const limits = {
	values: { all: 120, head: 20, changed: 40, context: 3 }, // in a line of their own
	cell: { all: 16, head: 4, changed: 12, context: 1 }, // in a table cell
	rows: { all: 40, head: 3, changed: 12, context: 1 },
};

// Once about this many values are drawn, further unchanged sections start closed. Changed sections
// do so at four times as many.
const maxValues = 1500;
let drawn = 0;

/**
 * Whether a section is open, by path, where the user has chosen.
 * @type {Map<string, boolean>}
 */
const opened = new Map();

/**
 * The paths of the boards that the user has switched to lists.
 * @type {Set<string>}
 */
const listed = new Set();

/**
 * The scroll position at which reveal last saw a change in each pane.
 * @type {WeakMap<HTMLElement, number>}
 */
const revealedAt = new WeakMap();

const isAtom = v => isScalar(v) || isPoint(v);
const isPair = v => Array.isArray(v) && v.length === 2 && v.every(Number.isFinite);
const isList = v => Array.isArray(v) && (v.every(isAtom) || (v.length > 10 && v.every(isPair)));
const isEmpty = v => !isScalar(v) && !Object.keys(v).length;
const isGap = part => part instanceof Element;

/** Returns the value to draw for an entry, which is the old one if it was removed. @param {Entry} e */
const valueOf = e => (e.is === undefined ? e.was : e.is);

/**
 * Reports whether an entry is drawn on one line and not as a section.
 * @param {Entry} e
 * @param {Path} path The path of its parent.
 */
function isLeaf(e, path) {
	return e.is === undefined || isAtom(e.is) || isEmpty(e.is) || (isList(e.is) && !boardOf([...path, e.key], e.was, e.is));
}

/**
 * Returns the elements of a document.
 * @param {object} doc
 * @param {any} old The document to compare it with, or unknown.
 * @param {string} [root] Separates what the user has opened in this document from other documents.
 */
export function state(doc, old, root) {
	const path = root ? [root] : [], e = entry(root ?? 'State', old, doc ?? {});
	drawn = 0;
	if (boardOf(path, old, e.is) || Object.keys(e.is).length > limits.rows.all) return section(e, path);
	return members(entries(old, e.is), path, true);
}

/**
 * Scrolls the changed part of a board or of a long list into view. It scrolls only within a pane,
 * never the page, and not if the user has scrolled away to look at something else.
 * @param {HTMLElement} pane
 */
export function reveal(pane) {
	const margin = 30;
	const distance = (from, to, start, end) => (to > end ? Math.min(to - end + margin, from - start) : from < start ? from - start - margin : 0);
	for (const board of pane.querySelectorAll('.board')) {
		const cell = board.querySelector('.changed')?.getBoundingClientRect(), box = board.getBoundingClientRect();
		if (cell) board.scrollLeft += distance(cell.left, cell.right, box.left, box.right);
	}
	const box = pane.getBoundingClientRect();
	const distances = [...pane.querySelectorAll('.board .changed, .abridged :is(ins, del)')].filter(e => e.checkVisibility())
		.map(e => e.getBoundingClientRect()).map(r => distance(r.top, r.bottom, box.top, box.bottom));
	if (!distances.includes(0)) {
		const untouched = Math.abs(pane.scrollTop - Math.min(revealedAt.get(pane) ?? 0, pane.scrollHeight - pane.clientHeight)) < 2;
		if (!untouched) return;
		pane.scrollTop += distances[0] ?? 0;
	}
	revealedAt.set(pane, pane.scrollTop);
}

/**
 * Returns a list or map under a heading that opens and closes it. A closed section is not drawn.
 * @param {Entry} e
 * @param {Path} path
 * @param {boolean} [fixed] The list is part of a board.
 */
function section(e, path, fixed) {
	const id = JSON.stringify(path), inner = el('div', { class: 'inner' }), board = boardOf(path, e.was, e.is);
	const fill = () => redrawable(inner, refill => {
		const asGrid = board && !listed.has(id), redraw = () => { drawn = 0; refill(); };
		if (asGrid) drawn += Math.min(maxSide ** 2, board.rows.length * board.columns.length);
		return [
			asGrid ? grid(board, path, e.was, e.is) : isList(e.is) ? leaf(e, path, limits.values, !!board) : collection(e, path, fixed || !!board, redraw),
			board && el('p', {}, link(asGrid ? 'Show as list' : 'Show as grid', () => { asGrid ? listed.add(id) : listed.delete(id); redraw(); })),
		];
	});
	const open = opened.get(id) ?? drawn < (e.changed ? 4 : 1) * maxValues;
	if (open) fill();
	const toggle = () => {
		opened.set(id, !details.open); // the click comes before the change
		if (!inner.hasChildNodes()) { drawn = 0; fill(); }
	};
	const size = board && Array.isArray(e.is) ? `${number(board.rows.length)} × ${number(board.columns.length)}`
		: typeof e.key !== 'number' ? number(Object.keys(e.is).length) : Array.isArray(e.is) && count(e.is.length, 'element');
	const details = el('details', { open }, el('summary', { class: e.changed && 'touched', onclick: toggle }, String(e.key), el('small', {}, size)), inner);
	return details;
}

/**
 * Returns the members of a list or map, or an excerpt of them.
 * @param {Entry} e
 * @param {Path} path
 * @param {boolean} fixed
 * @param {() => void} redraw
 */
function collection({ was, is }, path, fixed, redraw) {
	const all = entries(was, is, fixed), parts = excerpt(all, path, limits.rows, redraw), abridged = parts !== all;
	const table = sheet(parts, is, path);
	return el('div', { class: abridged && 'abridged' }, table ? el('div', { class: 'sideways', tabIndex: 0 }, table) : members(parts, path, isMap(is) && !abridged, fixed));
}

/**
 * Returns entries as pairs of name and value, and as sections.
 * @param {(Entry|HTMLElement)[]} parts
 * @param {Path} path
 * @param {boolean} leavesFirst Put the pairs before the sections instead of keeping the order.
 * @param {boolean} [fixed]
 */
function members(parts, path, leavesFirst, fixed) {
	const out = [];
	let pairs;
	for (const part of parts) {
		if (isGap(part) || !isLeaf(part, path)) {
			out.push(isGap(part) ? el('p', {}, part) : section(part, [...path, part.key], fixed));
			if (!leavesFirst) pairs = null;
			continue;
		}
		if (!pairs) out[leavesFirst ? 'unshift' : 'push'](pairs = el('dl', { class: 'pairs' }));
		const length = text(valueOf(part)).length + Math.max(0, String(part.key).length - 8), row = typeof part.key === 'number' && Array.isArray(part.is);
		pairs.append(el('div', { class: row || length > 36 ? 'long' : length > 13 && 'wide' },
			el('dt', {}, String(part.key)), el('dd', {}, leaf(part, [...path, part.key], limits.values, fixed))));
	}
	return out;
}

/**
 * Returns a table of entries that have the same flat fields, or null if they do not. A few entries
 * become columns, like players at a table, and many become rows.
 * @param {(Entry|HTMLElement)[]} parts
 * @param {object} container The list or map that the entries belong to.
 * @param {Path} path
 */
function sheet(parts, container, path) {
	const shown = parts.filter(p => !isGap(p)), first = shown[0] && valueOf(shown[0]);
	if (!isMap(first)) return null;
	const fields = Object.keys(first), field = (e, f) => entry(f, child(e.was, f), child(e.is, f));
	const fits = e => isMap(valueOf(e)) && Object.keys(valueOf(e)).length === fields.length
		&& fields.every(f => Object.hasOwn(valueOf(e), f) && isLeaf(field(e, f), [...path, e.key]));
	if (!fields.length || fields.length > 16 || !shown.every(fits) || shown.some(e => boardOf([...path, e.key], e.was, e.is))) return null;

	const title = uniqueField(/^(name|title|id)$/i, Object.values(container)), rest = fields.filter(f => f !== title);
	const value = (e, f) => leaf(field(e, f), [...path, e.key, f], limits.cell);
	const head = (e, scope) => el('th', { scope }, title ? [el('small', {}, String(e.key)), ' ', value(e, title)] : String(e.key));
	const cell = (e, f) => el('td', {}, value(e, f));
	if (parts.length <= 6 && parts.length === shown.length) {
		return el('table', { class: 'sheet' }, el('thead', {}, el('tr', {}, el('td', {}), shown.map(e => head(e, 'col')))),
			el('tbody', {}, rest.map(f => el('tr', {}, el('th', { scope: 'row' }, f), shown.map(e => cell(e, f))))));
	}
	return el('table', { class: 'sheet rows' }, el('thead', {}, el('tr', {}, el('td', {}), rest.map(f => el('th', { scope: 'col' }, f)))),
		el('tbody', {}, parts.map(p => el('tr', {}, isGap(p) ? el('td', { colSpan: rest.length + 1 }, p) : [head(p, 'row'), rest.map(f => cell(p, f))]))));
}

/**
 * Returns the element of a value that is drawn on one line.
 * @param {Entry} e
 * @param {Path} path
 * @param {import('./excerpt.js').Limits} limit
 * @param {boolean} [fixed]
 */
function leaf(e, path, limit, fixed) {
	const list = e.is === null && isList(e.was) ? [] : e.is;
	const all = Array.isArray(list) && (list.length || isList(e.was)) ? entries(e.was, list, fixed) : [];
	if (!all.length) return atom(e);
	return redrawable(el('span', { class: all.length > limit.all ? 'list abridged' : 'list' }),
		redraw => excerpt(all, path, limit, redraw).map(p => (isGap(p) ? p : atom(p, pathText([...path, p.key])))));
}

/**
 * Returns the element of a single value.
 * @param {Entry} e
 * @param {string} [position] Where the value is in its list.
 */
function atom(e, position) {
	drawn++;
	const v = valueOf(e), change = e.changed && (e.is === undefined ? 'removed' : e.was === undefined ? 'new' : 'was ' + text(e.was));
	const element = el(!change ? 'span' : e.is === undefined ? 'del' : 'ins',
		{ class: !change && (v === null || v === '' || isEmpty(v)) && 'null', title: [position, change].filter(Boolean).join(': ') || null },
		position && isPair(v) ? `(${v.join(', ')})` : text(v));
	if (typeof v === 'string' && v.length > maxText) element.append(' ', link('Show all', () => put(element, v)));
	return element;
}
