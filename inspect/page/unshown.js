// Explains a state that cannot be shown, and offers the nearest one that can.
import { el, put, number } from './dom.js';
import { ask } from './server.js';

/**
 * @typedef {object} Failure
 * @property {string} problem the chain of error messages
 * @property {string} [why] one sentence for the user
 */

/**
 * @typedef {object} Offer
 * @property {{kind: string, id: string, at: number | string, as?: string}} point the state that failed
 * @property {(seq: number) => void} go is called with the nearest state's seq, after a click
 * @property {string} [verb] the first word of the button
 * @property {number} [shown] the seq on display, which is not offered
 */

const settle = 150; // milliseconds to wait before a search, so that stepping past a state costs none

/**
 * Converts an error of ask or post.
 * @param {Error & {why?: string}} e
 * @returns {Failure}
 */
export const failureOf = e => ({ problem: e.message, why: e.why });

/**
 * Returns the error messages, collapsed.
 * @param {string} problem
 */
export const details = problem => el('details', { class: 'errors' }, el('summary', {}, 'Details'), el('p', {}, problem));

/**
 * Returns the explanation of a failure. One without a sentence, such as a mistake in the URL, is
 * shown as it is.
 * @param {Failure} failure
 * @param {Offer} [offer]
 * @param {string} [subject] names the state, if it is not the one that the page is about
 */
export function unshown({ problem, why }, offer, subject = '') {
	if (!why) return el('p', { class: 'problem' }, problem);
	return el('div', { class: 'unshown' },
		el('p', { class: 'why' }, subject && el('b', {}, subject + ': '), why),
		offer && nearest(offer),
		problem && details(problem));
}

/**
 * Returns an element that gets a button once the server has found the nearest state.
 * @param {Offer} offer
 */
function nearest({ point, go, verb = 'Show', shown }) {
	const place = el('p', { class: 'nearest' }, 'Looking for the nearest state …');
	/** @param {{seq?: number}} found */
	const fill = ({ seq }) => {
		if (!seq) return put(place, 'No other state was found that can be shown.');
		if (seq === shown) return put(place, `Move ${number(seq)} is the nearest that can be shown.`);
		const button = el('button', { type: 'button', name: 'nearest', onclick: () => go(seq) }, `${verb} move ${number(seq)}`);
		return put(place, button, 'the nearest that can be shown');
	};
	setTimeout(() => place.isConnected && ask('nearest', point).then(fill, () => place.remove()), settle);
	return place;
}
