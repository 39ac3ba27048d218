// Documents: a state with what has changed in it lit, and the changes by themselves.
import { el, number } from './dom.js';

// unknown is the earlier value where nothing is compared; undefined is one that was not there.
export const unknown = Symbol('unknown');

const isScalar = v => v === null || typeof v !== 'object';
const isList = v => Array.isArray(v) && v.every(isScalar);
const isEmpty = v => typeof v === 'object' && v !== null && !Object.keys(v).length;
const isLeaf = v => isScalar(v) || isList(v) || isEmpty(v);
const isMap = v => v !== null && typeof v === 'object' && !Array.isArray(v);
const same = (a, b) => a === b || JSON.stringify(a) === JSON.stringify(b);
const child = (old, key) => (old === unknown ? unknown : old !== null && typeof old === 'object' && Object.hasOwn(old, key) ? old[key] : undefined); // a player may be called "constructor"
const mostShown = 200; // elements of a list, rows of a table

const closed = new Set(); // sections that the user has closed, by path

// state returns the element of a document. old is what it was before, or unknown.
export function state(doc, old, path = '') {
	const names = Object.keys(doc || {}), flat = names.filter(k => isLeaf(doc[k])), deep = names.filter(k => !isLeaf(doc[k]));
	const gone = isMap(old) ? Object.keys(old).filter(k => !names.includes(k) && isLeaf(old[k])) : [];
	return [
		(flat.length > 0 || gone.length > 0) && el('dl', { class: 'pairs' },
			flat.map(k => el('div', { class: weight(doc[k]) }, el('dt', {}, k), el('dd', {}, leaf(doc[k], child(old, k))))),
			gone.map(k => el('div', {}, el('dt', {}, k), el('dd', {}, el('del', {}, text(old[k])))))),
		deep.map(k => section(k, doc[k], child(old, k), path + '/' + k)),
	];
}

// weight says how wide the field of a value is: long ones take a line.
const weight = v => { const n = Array.isArray(v) ? v.join(' ').length : String(v).length; return n > 46 ? 'long' : n > 13 ? 'wide' : undefined; };

function section(name, v, old, path) {
	const entries = Array.isArray(v) ? v.map((e, i) => [String(i), e]) : Object.entries(v);
	const body = sheet(entries, old) || (Array.isArray(v)
		? entries.slice(0, mostShown).map(([i, e]) => (isLeaf(e) ? el('dl', { class: 'pairs' }, el('div', {}, el('dt', {}, i), el('dd', {}, leaf(e, child(old, i))))) : section(i, e, child(old, i), path + '/' + i)))
		: state(v, old, path));
	return el('details', { open: !closed.has(path), ontoggle: e => (e.target.open ? closed.delete(path) : closed.add(path)) },
		el('summary', { class: old !== unknown && !same(v, old) && 'touched' }, name, el('small', {}, number(entries.length))), el('div', { class: 'inner' }, body));
}

// sheet returns a table of things that have the same flat fields, nothing if they have not: a few are columns beside each other, as players at a table,
// many are rows.
function sheet(entries, old) {
	const first = entries[0]?.[1];
	if (!isMap(first)) return null;
	const fields = Object.keys(first);
	if (fields.length > 16 || !entries.every(([, e]) => isMap(e) && Object.keys(e).length === fields.length && fields.every(f => Object.hasOwn(e, f) && isLeaf(e[f])))) return null;
	const title = fields.find(f => /^(name|title|id)$/i.test(f) && entries.every(([, e]) => e[f] && isScalar(e[f])));
	const rest = fields.filter(f => f !== title);
	const head = ([key, e], scope = 'col') => {
		const was = child(old, key);
		return el('th', { scope, class: was === undefined && 'lit' }, title ? leaf(e[title], was === undefined ? unknown : child(was, title)) : key);
	};
	const cell = ([key, e], f) => el('td', { class: typeof e[f] === 'number' && 'n' }, leaf(e[f], child(child(old, key), f)));
	if (entries.length <= 6) {
		return el('table', { class: 'sheet' }, el('thead', {}, el('tr', {}, el('td', {}), entries.map(e => head(e)))),
			el('tbody', {}, rest.map(f => el('tr', {}, el('th', { scope: 'row' }, f), entries.map(e => cell(e, f))))));
	}
	return [el('table', { class: 'sheet rows' }, el('thead', {}, el('tr', {}, el('td', {}), rest.map(f => el('th', { scope: 'col' }, f)))),
		el('tbody', {}, entries.slice(0, mostShown).map(e => el('tr', {}, head(e, 'row'), rest.map(f => cell(e, f)))))),
	entries.length > mostShown && el('p', { class: 'none' }, number(entries.length - mostShown) + ' more')];
}

export function text(v) {
	if (v === null || v === undefined) return '–';
	if (v === '') return '“”';
	if (Array.isArray(v)) return v.length ? v.map(text).join(' ') : 'empty';
	if (typeof v === 'object') return Object.entries(v).map(([k, e]) => k + ' ' + text(e)).join(', ') || 'empty';
	const s = String(v);
	return s.length > 600 ? s.slice(0, 600) + ' …' : s;
}

// leaf returns the element of a value without fields.
function leaf(v, old) {
	const lit = old !== unknown && !same(v, old);
	if (isList(v) || (lit && v === null && isList(old))) {
		const before = old === unknown ? v : isList(old) ? old : [];
		const parts = lit ? align(before || [], v || []) : v.map(e => [' ', e]);
		if (!parts.length) return el('span', { class: 'null' }, text(v));
		return el('span', { class: 'list' }, parts.slice(0, mostShown).map(([sign, e]) => el(sign === '+' ? 'ins' : sign === '-' ? 'del' : 'span', {}, text(e))),
			parts.length > mostShown && el('small', {}, number(parts.length - mostShown) + ' more'));
	}
	if (lit) return el('ins', { title: old === undefined ? 'new' : 'was ' + text(old) }, text(v));
	return el('span', { class: v === null || v === '' || isEmpty(v) ? 'null' : typeof v }, text(v));
}

// align returns the elements of two lists in one: those of both, those only in b (+) and only in a (-).
function align(a, b) {
	let from = 0, end = 0;
	while (from < a.length && from < b.length && a[from] === b[from]) from++;
	while (end < a.length - from && end < b.length - from && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
	const x = a.slice(from, a.length - end), y = b.slice(from, b.length - end), out = a.slice(0, from).map(e => [' ', e]);
	if (x.length * y.length > 40000) out.push(...x.map(e => ['-', e]), ...y.map(e => ['+', e]));
	else {
		const l = Array.from({ length: x.length + 1 }, () => new Uint16Array(y.length + 1));
		for (let i = x.length - 1; i >= 0; i--) for (let j = y.length - 1; j >= 0; j--) l[i][j] = x[i] === y[j] ? l[i + 1][j + 1] + 1 : Math.max(l[i + 1][j], l[i][j + 1]);
		for (let i = 0, j = 0; i < x.length || j < y.length;) {
			if (i < x.length && j < y.length && x[i] === y[j]) { out.push([' ', x[i]]); i++; j++; }
			else if (i < x.length && (j === y.length || l[i + 1][j] >= l[i][j + 1])) out.push(['-', x[i++]]);
			else out.push(['+', y[j++]]);
		}
	}
	return out.concat(a.slice(a.length - end).map(e => [' ', e]));
}

// changes lists what is different: the path of each value, and how it has changed.
export function changes(old, now, path = [], out = []) {
	if (same(old, now)) return out;
	if (isScalar(old ?? null) && isScalar(now ?? null)) out.push([path, [el('span', {}, text(old)), ' → ', el('ins', {}, text(now))]]);
	else if (isList(old || []) && isList(now || [])) out.push([path, align(old || [], now || []).filter(([s]) => s !== ' ').slice(0, 40).map(([s, e]) => el(s === '+' ? 'ins' : 'del', {}, text(e)))]);
	else if (old === undefined || old === null) {
		if (path.length && (!Array.isArray(now) || !now.some(isMap))) out.push([path, el('ins', {}, text(now))]);
		else for (const [k, e] of Object.entries(now)) changes(undefined, e, path.concat(k), out);
	} else if (now === undefined || now === null || isScalar(now) || isScalar(old)) out.push([path, isScalar(now ?? null) && now !== undefined && now !== null ? el('ins', {}, text(now)) : el('em', {}, 'cleared')]);
	else for (const k of new Set([...Object.keys(old), ...Object.keys(now)])) {
		const was = child(old, k), is = child(now, k), e = is ?? was, name = isMap(e) && Array.isArray(now) && (e.Name || e.name);
		changes(was, is, path.concat(typeof name === 'string' && name ? name : k), out);
	}
	return out;
}

// changeList returns the element of the first changes.
export function changeList(list, most) {
	return el('ul', { class: 'changes' }, list.slice(0, most).map(([path, what]) =>
		el('li', {}, el('span', { class: 'path' }, path.slice(0, -1).map(p => p + ' › '), el('b', {}, path.at(-1))), el('span', { class: 'what' }, what))),
	list.length > most && el('li', {}, number(list.length - most) + ' more'));
}
