// Formats JSON values as single lines of text.
import { number } from './dom.js';
import { isMap, isScalar } from './diff.js';

export const maxText = 600; // characters of a string
const maxSummary = 120; // characters after which a list or map is cut

/**
 * Reports whether a value is a position such as {X: 3, Y: 4}, which is shown as a single value.
 * @param {any} v
 */
export const isPoint = v => isMap(v) && ('X' in v || 'x' in v) && /^x,y(,z)?$/i.test(Object.keys(v).join()) && Object.values(v).every(Number.isFinite);

/**
 * Returns a value as text. If the value is long, the text ends with how much is omitted.
 * @param {any} v
 * @returns {string}
 */
export function text(v) {
	if (v === null || v === undefined) return '–';
	if (v === '') return '“”';
	if (isScalar(v)) {
		const s = String(v);
		return s.length > maxText ? `${s.slice(0, maxText)} … ${number(s.length - maxText)} more characters` : s;
	}
	if (isPoint(v)) return `(${Object.values(v).join(', ')})`;
	const list = Array.isArray(v), members = list ? v : Object.keys(v);
	const nested = e => (isScalar(e) || isPoint(e) ? text(e) : `(${text(e)})`);
	let out = '';
	for (const [i, m] of members.entries()) {
		if (out.length > maxSummary) return `${out} … ${number(members.length - i)} more`;
		out += list ? (i ? ' ' : '') + nested(m) : `${i ? ', ' : ''}${m} ${text(v[m])}`;
	}
	return out || 'empty';
}

/**
 * Shortens a label to at most n characters.
 * @param {string} s
 * @param {number} n
 */
export function clip(s, n) {
	const characters = [...s];
	return characters.length > n ? characters.slice(0, n - 1).join('') + '…' : s;
}
