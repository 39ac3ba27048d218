// @ts-check
// Explains how to write a search for fields that has found nothing.

/**
 * @typedef {object} Part What the server reports about the states that one request has searched.
 * @property {string[]} unknown the names that were no field of any state
 * @property {string[]} textless the fields that the search compares with text, but that held none
 */

// Mistakes collects what is wrong with a search in every part of its results.
export class Mistakes {
	/** @type {Part | undefined} */
	#all;
	#search;

	/** @param {string} search */
	constructor(search) { this.#search = search; }

	/** @param {Part} part */
	add(part) {
		const { unknown, textless } = this.#all ?? part;
		this.#all = { unknown: unknown.filter(n => part.unknown.includes(n)), textless: textless.filter(n => part.textless.includes(n)) };
	}

	// advice describes the first mistake. It is empty if there is none.
	get advice() {
		const unknown = this.#all?.unknown[0], textless = this.#all?.textless[0];
		if (unknown !== undefined) return `No state has a field “${unknown}”.` + asValue(this.#search, unknown);
		return textless ? `“${textless}” never holds text. Compare it with a number, as in ${textless}=3.` : '';
	}
}

/**
 * asValue shows how to search for a word that was read as a field, if it may be meant as a value.
 * @param {string} search
 * @param {string} word
 */
function asValue(search, word) {
	if (!/[=<>~]/.test(search)) return ` To find a value, name its field, as in Name=${JSON.stringify(search.replace(/^"(.*)"$/, '$1'))}.`;
	// A text value that is followed by words without an operator, as in Name=Bot 1.
	for (const [, field, value] of search.matchAll(/([^\s,=<>~]+\s*[=~]+)\s*([^\s,"=<>~\d-][^\s,"=<>~]*(?: +[^\s,"=!<>~]+(?=$|[\s,])(?!\s*[=!<>~]))+)/g)) {
		if (value.split(' ').includes(word)) return ` Put quotes around a value with spaces: ${field}${JSON.stringify(value)}.`;
	}
	return '';
}
