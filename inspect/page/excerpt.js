// Shows the start and the changed parts of a long list, with buttons for the rest.
import { el, put, number } from './dom.js';

/** @typedef {import('./diff.js').Entry} Entry */

/**
 * @typedef {object} Limits
 * @property {number} all A list of up to this many entries is shown in full.
 * @property {number} head How many entries are shown from the start of a longer one.
 * @property {number} changed How many changed entries are shown.
 * @property {number} context How many entries are shown on each side of a changed one.
 */

const pageSize = 100; // entries that one click adds
const maxPage = 20000; // more than this at a time would freeze the browser

/**
 * The ranges that the user has expanded, by path. They persist from move to move.
 * @type {Map<string, [number, number][]>}
 */
const expanded = new Map();

/**
 * Fills an element, and gives the contents a function that draws them again.
 * @param {HTMLElement} element
 * @param {(redraw: () => void) => any} contents
 */
export function redrawable(element, contents) {
	const redraw = () => {
		put(element, contents(redraw));
		element.tabIndex = -1;
		element.focus({ preventScroll: true }); // the button that had the focus is gone
	};
	return put(element, contents(redraw));
}

/**
 * Returns a button that looks like a link.
 * @param {string} label
 * @param {() => void} onclick
 */
export const link = (label, onclick) => el('button', { class: 'link', type: 'button', onclick }, label);

/**
 * Returns the entries to show, with an element in place of each omitted stretch.
 * @param {Entry[]} entries
 * @param {(string|number)[]} path
 * @param {Limits} limits
 * @param {() => void} redraw
 * @returns {(Entry|HTMLElement)[]}
 */
export function excerpt(entries, path, limits, redraw) {
	if (entries.length <= limits.all) return entries;
	const id = JSON.stringify(path), ranges = expanded.get(id) ?? [];
	const shown = new Uint8Array(entries.length).fill(1, 0, limits.head).fill(1, -1);
	for (const [from, to] of ranges) shown.fill(1, from, to);
	for (let i = 0, left = limits.changed; i < entries.length && left; i++) {
		if (!entries[i].changed) continue;
		shown.fill(1, Math.max(0, i - limits.context), i + limits.context + 1);
		left--;
	}

	const expand = (from, to) => () => { expanded.set(id, [...ranges, [from, to]]); redraw(); };
	const out = [];
	for (let i = 0; i < entries.length;) {
		const next = shown.indexOf(1, i), n = next - i;
		if (n < 2) { out.push(entries[i++]); continue; }
		const changed = entries.slice(i, next).filter(e => e.changed).length;
		out.push(el('span', { class: 'omitted' },
			link(`… ${number(n)} more` + (changed ? `, ${number(changed)} changed` : ''), expand(i, Math.min(next, i + pageSize))),
			n > pageSize && link(n > maxPage ? 'Show ' + number(maxPage) : 'Show all', expand(i, Math.min(next, i + maxPage)))));
		i = next;
	}
	if (ranges.length) out.push(el('span', { class: 'omitted' }, link('Show fewer', () => { expanded.delete(id); redraw(); })));
	return out;
}
