// Writes paths in the syntax of the set command, and hides how package keep stores pointers.
import { isMap, isScalar } from './diff.js';

/** @type {Set<string>} */
let fields = new Set();

/**
 * Sets the field names of the kind that is shown. Other keys are written as map keys, unless there
 * are no names.
 * @param {string[]} [names]
 */
export function useFields(names) { fields = new Set(names); }

/**
 * Returns the steps of a path, such as Players, [1] and .Score.
 * @param {(string|number)[]} keys
 */
export function steps(keys) {
	return keys.filter(k => k !== '$value').map(String).map((key, i) => {
		if (/^(0|-?[1-9]\d*)$/.test(key)) return `[${key}]`;
		const isField = /^[\p{L}_$][\p{L}\p{Nd}_]*$/u.test(key) && (!i || !fields.size || fields.has(key));
		return isField ? (i ? '.' : '') + key : `[${JSON.stringify(key)}]`;
	});
}

/** @param {(string|number)[]} keys */
export const pathText = keys => steps(keys).join('') || '(state)';

/** Reports whether a state is a game of package keep. @param {any} doc */
export const isKept = doc => isMap(doc) && isMap(doc.$keep);

/**
 * Returns a game of package keep without metadata, object IDs and wrappers. A reference becomes &
 * and the path of its target. Other states are returned as they are.
 * @param {any} doc
 */
export function plain(doc) {
	if (!isKept(doc)) return doc;
	const homes = new Map([[0, []]]), unescaped = key => key.replace(/^\$\$/, '$');
	function find(v, keys) {
		if (v.$id !== undefined) homes.set(v.$id, keys);
		for (const key in v) if (!isScalar(v[key])) find(v[key], [...keys, unescaped(key)]);
	}
	function convert(v) {
		if (!isMap(v)) return Array.isArray(v) ? v.map(convert) : v;
		if ('$ref' in v) return '&' + pathText([...(homes.get(v.$ref) ?? ['$objects', v.$ref]), ...(v.$at ?? [])]) + ('$len' in v ? ` (length ${v.$len})` : '');
		if ('$external' in v) return `external(${JSON.stringify(v.$external)})`;
		if ('$value' in v && !('$type' in v)) return convert(v.$value);
		return Object.fromEntries(Object.keys(v).filter(k => k !== '$id' && k !== '$keep').map(k => [unescaped(k), convert(v[k])]));
	}
	find(doc, []);
	return convert(doc);
}
