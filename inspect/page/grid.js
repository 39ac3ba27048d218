// Draws a board as a table, with the changed cells marked.
import { el, put, number, count, colour } from './dom.js';
import { child, entry, isScalar } from './diff.js';
import { maxSide, skipped } from './board.js';
import { link, redrawable } from './excerpt.js';
import { pathText } from './path.js';
import { clip, text } from './text.js';

/** @typedef {import('./diff.js').Entry} Entry */

const maxTints = 4; // with more distinct values than this, colors stop helping

/**
 * The number of rows and columns to draw, by path, where the user has asked for more.
 * @type {Map<string, number>}
 */
const sides = new Map();

/** @param {any} v @returns {boolean} */
const isBlank = v => (isScalar(v) ? !v || v === '.' || v === ' ' : Object.values(v).every(isBlank));

/**
 * Returns the short text of a cell. A struct is reduced to its non-zero fields.
 * @param {any} v
 * @returns {string}
 */
function label(v) {
	if (isBlank(v)) return v === 0 ? '0' : '·';
	if (isScalar(v)) return v === true ? '✓' : clip(String(v), 12);
	return Object.entries(v).filter(([, e]) => !isBlank(e)).slice(0, 3).map(([k, e]) => clip(e === true ? k : text(e), 8)).join('\n');
}

/**
 * Returns the indexes of up to side consecutive rows or columns out of n that include center.
 * @param {number} n
 * @param {number} center
 * @param {number} side
 */
function around(n, center, side) {
	const length = Math.min(n, side), from = Math.max(0, Math.min(n - length, center - (side >> 1)));
	return Array.from({ length }, (_, i) => from + i);
}

/**
 * Returns the element of a board. A large board is cropped around its first changed cell.
 * @param {import('./board.js').Board} board
 * @param {(string|number)[]} path
 * @param {any} old
 * @param {object} now
 */
export function grid(board, path, old, now) {
	const cellAt = (r, c) => {
		const keys = board.path(r, c);
		if (!keys) return null;
		const cell = entry(pathText([...path, ...keys]), keys.reduce(child, old), keys.reduce(child, now));
		if (cell.was === undefined && Array.isArray(now) && isBlank(cell.is)) cell.changed = false; // a new, empty board
		return cell;
	};
	const changed = [];
	for (let r = 0; r < board.rows.length; r++) {
		for (let c = 0; c < board.columns.length; c++) if (cellAt(r, c)?.changed) changed.push([r, c]);
	}

	return redrawable(el('div', {}), redraw => {
		const id = JSON.stringify(path), side = sides.get(id) ?? maxSide, [row, column] = changed[0] ?? [0, 0];
		const rows = around(board.rows.length, row, side), columns = around(board.columns.length, column, side);
		const cells = rows.map(r => columns.map(c => cellAt(r, c)));
		const outside = changed.length - cells.flat().filter(c => c?.changed).length;
		const cropped = rows.length < board.rows.length || columns.length < board.columns.length;
		return [
			el('p', { class: 'omitted' },
				cropped && el('span', {}, `${rows.length} of ${number(board.rows.length)} rows and ${columns.length} of ${number(board.columns.length)} columns`,
					outside > 0 && `, ${count(outside, 'changed cell')} not shown`),
				cropped && link('Show more', () => { sides.set(id, 2 * side); redraw(); }),
				side > maxSide && link('Show less', () => { sides.delete(id); redraw(); })),
			table(String(path.at(-1) ?? 'State'), rows.map(r => board.rows[r]), columns.map(c => board.columns[c]), cells),
		];
	});
}

/**
 * Returns a table of cells, and below it a line that describes the cell that was clicked.
 * @param {string} name
 * @param {(string|number)[]} rows
 * @param {(string|number)[]} columns
 * @param {(Entry|null)[][]} cells
 */
function table(name, rows, columns, cells) {
	const values = [...new Set(cells.flat().filter(c => c && !isBlank(c.is)).map(c => label(c.is)))].sort();
	const tint = v => values.length <= maxTints && !isBlank(v) && { '--tint': colour([4, 2, 6, 3][values.indexOf(label(v))]) };
	const td = cell => {
		if (!cell) return el('td', { class: 'blank' }, '·');
		const { key, was, is, changed } = cell, cleared = changed && isBlank(is) && !isBlank(was);
		return el('td', { class: changed ? 'changed' : isBlank(is) && 'blank', style: tint(is), title: `${key}: ${changed ? text(was) + ' → ' : ''}${text(is)}` },
			cleared ? el('del', {}, label(was)) : changed ? el('ins', {}, label(is)) : label(is));
	};
	const th = (scope, position) => el('th', { scope, title: position === skipped && `Empty ${scope === 'row' ? 'rows' : 'columns'} are skipped` }, String(position));
	const readout = el('p', { class: 'none', 'aria-live': 'polite' });
	return [
		el('div', { class: 'board', tabIndex: 0 },
			el('table', { 'aria-label': name, onclick: e => put(readout, e.target.closest('td')?.title) },
				el('thead', {}, el('tr', {}, el('td', {}), columns.map(c => th('col', c)))),
				el('tbody', {}, cells.map((row, r) => el('tr', {}, th('row', rows[r]), row.map(td)))))),
		readout,
	];
}
