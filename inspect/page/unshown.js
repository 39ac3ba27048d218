// @ts-check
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

/**
 * @typedef {object} Found
 * @property {number} [seq] a state that can be shown
 * @property {number} [resume] where the search has paused; a nearer state may then exist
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
 * Returns an element that gets a button once the server has found a state. The server pauses a long
 * search, which keeps it busy, so the user decides whether to complete it.
 * @param {Offer} offer
 */
function nearest({ point, go, verb = 'Show', shown }) {
	const looking = 'Looking for the nearest state …';
	const place = el('p', { class: 'nearest' }, looking);

	/** @param {number} seq */
	const button = seq => el('button', { type: 'button', name: 'nearest', onclick: () => go(seq) }, `${verb} move ${number(seq)}`);

	/** @param {Found} found */
	function fill({ seq, resume }) {
		const offered = seq && seq !== shown ? button(seq) : undefined;
		if (resume) {
			const onclick = () => { put(place, offered, looking); search(resume); };
			const further = el('button', { type: 'button', name: 'further', onclick }, 'Search further');
			return put(place, offered, seq ? 'There may be a nearer state.' : 'No state was found so far.', further);
		}
		if (offered) return put(place, offered, 'the nearest that can be shown');
		return put(place, seq ? `Move ${number(seq)} is the nearest that can be shown.` : 'No other state can be shown.');
	}

	/**
	 * Starts a search, or completes one that has paused. It stops when the element leaves the page.
	 * @param {number} [resume]
	 */
	function search(resume) {
		if (!place.isConnected) return;
		ask('nearest', { ...point, resume }).then(
			(/** @type {Found} */ found) => (resume && found.resume ? search(found.resume) : fill(found)),
			() => place.remove());
	}

	setTimeout(() => search(), settle);
	return place;
}
