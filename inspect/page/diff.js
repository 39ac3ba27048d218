// Compares JSON values, and decides which element of an old list corresponds to which of a new one.

/** Stands for the old value when there is nothing to compare with. An absent value is undefined. */
export const unknown = Symbol('unknown');

/** @param {unknown} v */
export const isScalar = v => v === null || typeof v !== 'object';

/** @param {unknown} v */
export const isMap = v => !isScalar(v) && !Array.isArray(v);

/**
 * An Entry is a member of a list or map, before and after a change.
 * @typedef {object} Entry
 * @property {string|number} key The key or index. A removed element has its old index.
 * @property {any} was The old value: undefined if the member was added, or unknown.
 * @property {any} is The new value: undefined if the member was removed.
 * @property {boolean} changed
 */

// Lists that are further apart than this many insertions and removals are compared by position.
const maxEdits = 256;

/**
 * Reports whether two values are deeply equal.
 * @param {any} a
 * @param {any} b
 * @returns {boolean}
 */
export function same(a, b) {
	if (a === b) return true;
	if (isScalar(a) || isScalar(b) || Array.isArray(a) !== Array.isArray(b)) return false;
	if (Array.isArray(a)) return a.length === b.length && a.every((e, i) => same(e, b[i]));
	let unmatched = 0; // counted in place, because Object.keys would allocate for each of many structs
	for (const k in a) {
		if (a[k] !== b[k] && !same(a[k], child(b, k))) return false;
		unmatched++;
	}
	for (const _ in b) unmatched--;
	return unmatched === 0;
}

/**
 * Returns a member of a value, but never an inherited one: a player may be called "constructor".
 * @param {any} v
 * @param {string|number} key
 */
export function child(v, key) {
	if (v === unknown) return unknown;
	return !isScalar(v) && Object.hasOwn(v, key) ? v[key] : undefined;
}

/**
 * @param {Entry['key']} key
 * @param {any} was
 * @param {any} is
 * @returns {Entry}
 */
export const entry = (key, was, is) => ({ key, was, is, changed: was !== unknown && !same(was, is) });

/**
 * Returns the members of a list or map, including those that only the old value contains. Lists
 * are compared by position, unless insertions and removals describe the change in fewer steps.
 * @param {any} old
 * @param {object} now
 * @param {boolean} [fixed] Always compare by position, as for the cells of a board.
 * @returns {Entry[]}
 */
export function entries(old, now, fixed = false) {
	if (!Array.isArray(now)) {
		const removed = isMap(old) ? Object.keys(old).filter(k => !Object.hasOwn(now, k)) : [];
		return [...Object.keys(now), ...removed].map(k => entry(k, child(old, k), child(now, k)));
	}
	if (old === unknown) return now.map((e, i) => entry(i, unknown, e));
	if (!Array.isArray(old)) old = [];
	const byPosition = (now.length < old.length ? old : now).map((_, i) => entry(i, old[i], now[i]));
	if (fixed || byPosition.filter(e => e.changed).length < 2) return byPosition;
	return aligned(old, now) ?? byPosition;
}

/**
 * Returns the field that identifies the elements of all given lists, if there is one.
 * @param {RegExp} names The field names to consider.
 * @param {...any[]} lists
 * @returns {string|undefined}
 */
export function uniqueField(names, ...lists) {
	const first = lists[0][0];
	const identifies = (field, list) => {
		const seen = new Set([undefined, null, '']);
		return list.every(e => { const v = child(e, field); return isScalar(v) && !seen.has(v) && seen.add(v); });
	};
	return isMap(first) ? Object.keys(first).find(f => names.test(f) && lists.every(l => identifies(f, l))) : undefined;
}

/**
 * Describes a change as insertions and removals. It returns null if that is not shorter than a
 * comparison by position.
 * @param {any[]} old
 * @param {any[]} now
 * @returns {Entry[]|null}
 */
function aligned(old, now) {
	const id = uniqueField(/^(id|name)$/i, old, now);
	const [a, b] = [old, now].map(list => (id ? list.map(e => e[id]) : list));
	const moved = (a.length < b.length ? b : a).filter((_, i) => !same(a[i], b[i])).length;
	const matches = commonSubsequence(a, b, moved - 1);
	if (!matches) return null;

	const out = [];
	let i = 0, j = 0;
	for (const [nextI, nextJ] of [...matches, [a.length, b.length]]) {
		if (!id && nextI - i === nextJ - j) { // modified in place
			for (; i < nextI; i++, j++) out.push(entry(j, old[i], now[j]));
		}
		for (; i < nextI; i++) out.push(entry(i, old[i], undefined));
		for (; j < nextJ; j++) out.push(entry(j, undefined, now[j]));
		if (i < a.length) out.push(entry(j, old[i++], now[j++]));
	}
	return out;
}

/**
 * Returns the index pairs of a longest common subsequence, or null if more than limit insertions
 * and removals are needed or the search takes too long. This is Myers's greedy algorithm.
 * @param {unknown[]} a
 * @param {unknown[]} b
 * @param {number} limit
 * @returns {[number, number][]|null}
 */
function commonSubsequence(a, b, limit) {
	let reached = []; // reached[n] is the furthest path with d edits, n of which are removals
	let budget = 10000 + 4 * a.length; // matching elements, of which a repetitive list has too many
	for (let d = 0; d <= Math.min(limit, maxEdits) && budget > 0; d++) {
		const previous = reached;
		reached = [];
		for (let n = 0; n <= d; n++) {
			const inserts = n === 0 || (n < d && previous[n - 1].end < previous[n].end);
			const from = previous[inserts ? n : n - 1], start = from ? from.end + (inserts ? 0 : 1) : 0, shift = d - 2 * n;
			let end = start;
			while (end < a.length && end + shift < b.length && same(a[end], b[end + shift])) end++;
			budget -= end - start;
			reached.push({ from, start, end, shift });
			if (end < a.length || end + shift < b.length) continue;
			const matches = [];
			for (let p = reached[n]; p; p = p.from) for (let i = p.end - 1; i >= p.start; i--) matches.push([i, i + p.shift]);
			return matches.reverse();
		}
	}
	return null;
}
