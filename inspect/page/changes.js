// Lists the differences between two states, each with its full path.
import { el, put, number, count } from './dom.js';
import { entries, isMap, isScalar, uniqueField } from './diff.js';
import { boardOf } from './board.js';
import { link } from './excerpt.js';
import { plain, steps } from './path.js';
import { clip, isPoint, text } from './text.js';

/** @typedef {import('./diff.js').Entry} Entry */

/**
 * @typedef {object} Change
 * @property {string[]} path The steps of the path.
 * @property {string[]} notes What the indexes in the path stand for, such as a player's name.
 * @property {any} was undefined if the value was added
 * @property {any} is undefined if the value was removed
 */

// Up to this many adjacent elements that were replaced, or structs that were added or removed, get
// a line each. A longer run, such as a shuffled deck, shares one line.
const maxRun = 8;

/**
 * Returns the differences between two states.
 * @param {any} old
 * @param {any} now
 * @returns {Change[]}
 */
export function changes(old, now) {
	const out = [];

	// keys is the path in the state, and notes explain its indexes. fixed is set within a board.
	function compare(was, is, keys, notes, fixed) {
		// A nil slice or board is compared as an empty one.
		if (is === null && Array.isArray(was) && was.length > 0) is = [];
		const filled = was === null && (Array.isArray(is) ? is.length > 0 : boardOf(keys, was, is));
		const moved = keys.length > 0 && isPoint(was) && isPoint(is);
		if (!filled && (moved || isScalar(was) || isScalar(is) || Array.isArray(was) !== Array.isArray(is))) {
			out.push({ path: steps(keys), notes, was, is });
			return;
		}
		const list = Array.isArray(is), board = list && !fixed && boardOf(keys, was, is);
		fixed ||= !!board && was?.length === is.length;
		const all = entries(was, is, fixed), name = list && uniqueField(/^(name|title|id)$/i, is);
		const note = e => {
			const own = name && String((e.is ?? e.was)?.[name] ?? e.key), side = board && !Array.isArray(is[0]) && board.columns.length;
			if (side) return [`row ${Math.floor(e.key / side)}, col ${e.key % side}`];
			return own && own !== String(e.key) ? [clip(own, 20)] : [];
		};
		for (const run of runs(all, list && !fixed)) {
			const [first] = run, sign = signOf(first);
			if (run.length > (sign !== '~' && isScalar(first.is ?? first.was ?? null) ? 1 : maxRun)) {
				out.push({ path: [...steps(keys), `[${first.key}–${run.at(-1).key}]`], notes, was: sign === '+' ? undefined : run.map(e => e.was), is: sign === '-' ? undefined : run.map(e => e.is) });
			} else for (const e of run) compare(e.was, e.is, [...keys, e.key], [...notes, ...note(e)], fixed);
		}
	}

	compare(plain(old) ?? {}, plain(now) ?? {}, [], [], false);
	return out;
}

/** @param {Entry} e */
const signOf = e => (e.was === undefined ? '+' : e.is === undefined ? '-' : '~');

/**
 * Returns the changed entries. With join, adjacent ones that changed in the same way are grouped,
 * except for modified structs and lists, whose members are compared.
 * @param {Entry[]} all
 * @param {boolean} join
 * @returns {Entry[][]}
 */
function runs(all, join) {
	const out = [], joins = e => e?.changed && (signOf(e) !== '~' || isScalar(e.is));
	all.forEach((e, i) => {
		if (join && joins(e) && joins(all[i - 1]) && signOf(e) === signOf(all[i - 1])) out.at(-1).push(e);
		else if (e.changed) out.push([e]);
	});
	return out;
}

/**
 * Returns a value as text, or only its size if it contains many lists or structs.
 * @param {any} v
 */
function summary(v) {
	const members = isScalar(v) ? [] : Object.values(v);
	if (members.length <= maxRun || members.some(isScalar)) return text(v);
	return isMap(v) ? count(members.length, 'entry', 'entries') : count(members.length, 'element');
}

/** @param {Change} change */
function line({ path, notes, was, is }) {
	return el('li', {},
		el('span', { class: 'path' }, path.flatMap((p, i) => [el('wbr', {}), el(i < path.length - 1 ? 'span' : 'b', { class: p[0] === '[' && 'key' }, p)]),
			notes.length > 0 && el('small', {}, ` (${notes.join(', ')})`), ':'),
		el('span', { class: 'what' }, is === undefined ? el('del', { title: 'removed' }, summary(was))
			: [was !== undefined && [el('span', {}, summary(was)), ' → '], el('ins', {}, summary(is))]));
}

/**
 * Returns the element of a list of changes. It shows the first few, and more on request.
 * @param {Change[]} list
 * @param {number} most
 */
export function changeList(list, most) {
	const element = el('ul', { class: 'changes' });
	const show = n => put(element, list.slice(0, n).map(line), list.length > n && el('li', {}, link(`… ${number(list.length - n)} more`, () => {
		show(4 * n).tabIndex = -1;
		element.focus({ preventScroll: true });
	})));
	return show(most);
}
