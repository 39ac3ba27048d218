// Recognizes boards: lists of rows, square flat lists, and maps that are keyed by coordinates.
//
// A state carries no types, so this is a guess from the field's name, shape and contents. The user
// can switch any grid to a list, and paths always contain the real indexes and keys.
import { child, isMap, isScalar } from './diff.js';

/**
 * @typedef {object} Board
 * @property {(string|number)[]} rows The row labels.
 * @property {(string|number)[]} columns The column labels.
 * @property {(row: number, column: number) => (string|number)[]|undefined} path The path of a cell
 *   below the board, or undefined if a map has no such entry.
 */

/** Labels the rows or columns that a sparse board skips because they are empty. */
export const skipped = '…';

/** The number of rows and columns that are drawn at first. */
export const maxSide = 32;

const boardName = /(board|goban|grid|map|maze|cells|squares|terrain)s?$/i;
const listName = /(hand|card|deck|pile|dice|score|point|stroke|move|history|scoreboard|leaderboard)s?$/i;
const axisNames = ['x y', 'col row', 'column row', 'file rank', 'q r', 'x z']; // horizontal, vertical

/** @param {number} n @param {number} [from] */
const range = (n, from = 0) => Array.from({ length: n }, (_, i) => from + i);

/** @param {any} v */
const isCell = v => isScalar(v) || (isMap(v) && Object.values(v).every(isScalar));

/**
 * Returns the layout of a value that looks like a board, or null.
 * @param {(string|number)[]} path
 * @param {any} old
 * @param {any} now
 * @returns {Board|null}
 */
export function boardOf(path, old, now) {
	if (isScalar(now)) return null;
	const name = path.findLast(p => typeof p === 'string') ?? '';
	const named = boardName.test(name) && !listName.test(name);
	if (!Array.isArray(now)) return keyedBoard(old, now, named || /(pieces|stones)$/i.test(name));
	const resized = Array.isArray(old) && old.length > 0 && old.length !== now.length;
	if (!named && (resized || path.some(p => listName.test(p)))) return null;
	if (Array.isArray(now[0])) return nestedBoard(now, named);
	return resized ? null : flatBoard(now, named); // a growing list is square only temporarily
}

/**
 * Reports whether one value fills a quarter of the cells, as the empty square of a board does and
 * no card in a deck does.
 * @param {any[]} cells
 */
function isRepetitive(cells) {
	const counts = new Map();
	return cells.some(cell => {
		const key = JSON.stringify(cell), n = (counts.get(key) ?? 0) + 1;
		counts.set(key, n);
		return n >= cells.length / 4;
	});
}

/** @param {any[]} rows @param {boolean} named @returns {Board|null} */
function nestedBoard(rows, named) {
	const width = rows[0].length, least = named ? 2 : 3;
	if (rows.length < least || width < least || !rows.every(r => Array.isArray(r) && r.length === width && r.every(isCell))) return null;
	const square = rows.length === width && width >= 8;
	if (!named && !square && (rows.length > 4 * width || !isRepetitive(rows.flat()))) return null;
	return { rows: range(rows.length), columns: range(width), path: (r, c) => [r, c] };
}

/** @param {any[]} cells @param {boolean} named @returns {Board|null} */
function flatBoard(cells, named) {
	const side = Math.sqrt(cells.length);
	if (!Number.isInteger(side) || side < 3 || !cells.every(named ? isCell : isScalar)) return null;
	if (!named && (side < 5 || side > maxSide || !isRepetitive(cells))) return null;
	return { rows: range(side).map(r => r * side), columns: range(side).map(c => '+' + c), path: (r, c) => [r * side + c] };
}

/**
 * Parses "3,14", "(3, 14)", and the stored forms of array and struct keys.
 * @param {string} key
 * @returns {number[]|undefined} x and y
 */
function coordinates(key) {
	const pair = key.match(/^[[(]?(-?\d{1,9}), ?(-?\d{1,9})[\])]?$/);
	if (pair) return [+pair[1], +pair[2]];
	const [, a, u, b, v] = key.toLowerCase().match(/^\{"(\w+)":(-?\d{1,9}),"(\w+)":(-?\d{1,9})\}$/) ?? [];
	if (axisNames.includes(`${a} ${b}`)) return [+u, +v];
	if (axisNames.includes(`${b} ${a}`)) return [+v, +u];
}

/**
 * Parses a square such as "e4".
 * @param {string} key
 * @returns {number[]|undefined} x and y, from 0
 */
function square(key) {
	if (/^[a-z](1?[1-9]|10)$/i.test(key)) return [parseInt(key[0], 36) - 10, key.slice(1) - 1];
}

/**
 * Returns the positions along one axis. A short axis is complete and starts at the origin if it
 * can, so that the board does not shift from move to move. A long one skips empty stretches.
 * @param {number[]} used
 * @returns {(number|string)[]}
 */
function axis(used) {
	const sorted = [...new Set(used)].sort((a, b) => a - b), last = sorted.at(-1);
	const first = [Math.min(0, sorted[0]), sorted[0]].find(from => last - from < maxSide);
	if (first !== undefined) return range(last - first + 1, first);
	return sorted.flatMap((p, i) => (i && p - sorted[i - 1] > 1 ? [skipped, p] : [p]));
}

/** @param {any} old @param {object} now @param {boolean} named @returns {Board|null} */
function keyedBoard(old, now, named) {
	const present = Object.keys(now), parse = [coordinates, square].find(p => p(present[0] ?? ''));
	if (!parse) return null;
	const keys = present.concat(isMap(old) ? Object.keys(old).filter(k => child(now, k) === undefined) : []);
	const points = keys.map(parse);
	if (!points.every(Boolean)) return null;
	const keyAt = new Map(); // by y, then x
	for (const [i, [x, y]] of points.entries()) {
		if (!keyAt.has(y)) keyAt.set(y, new Map());
		if (keyAt.get(y).has(x)) return null; // two keys would share a cell
		keyAt.get(y).set(x, keys[i]);
	}

	const xs = points.map(p => p[0]), ys = points.map(p => p[1]), lettered = parse === square;
	if (lettered && !named && (new Set(xs).size < 5 || new Set(ys).size < 2)) return null; // ids such as "p1", cards such as "H7"
	const columns = axis(lettered ? [...xs, 7] : xs), rows = lettered ? axis([...ys, 7]).reverse() : axis(ys);
	if (rows.length * columns.length > Math.max(maxSide ** 2, 50 * keys.length)) return null; // almost empty
	return {
		rows: lettered ? rows.map(y => y + 1) : rows,
		columns: lettered ? columns.map(x => (x + 10).toString(36)) : columns,
		path(r, c) {
			const key = keyAt.get(rows[r])?.get(columns[c]);
			return key && [key];
		},
	};
}
