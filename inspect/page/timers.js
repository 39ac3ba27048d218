// Describes the events of timers, and outages. All times and durations are in microseconds.
import { el, span, clock, date, count } from './dom.js';
import { details } from './unshown.js';

/** @typedef {{seq: number, from: number, to: number, cause: string}} Outage */
/** @typedef {{since: number, due: number, fired: number, added: number, down: number}} Deadline */

const maxNotes = 5; // outages that are described one by one

/** @type {Record<string, string>} */
const causes = {
	stopped: 'No server was running.',
	crashed: 'The server crashed, or did not shut down. The outage counts from its last write.',
	blocked: 'The server could not store moves.',
	paused: 'The host had paused the server.',
};

/**
 * Formats a duration. Below an hour it keeps the seconds, which matter in a turn.
 * @param {number} us
 */
function length(us) {
	const s = Math.round(us / 1e6);
	return s > 60 && s < 3600 && s % 60 ? `${Math.floor(s / 60)} min ${s % 60} s` : span(us / 1e6);
}

/**
 * Formats a time, with its date if that differs from the date of another time.
 * @param {number} us
 * @param {number} other
 */
const time = (us, other) => (date(us / 1000) === date(other / 1000) ? '' : date(us / 1000) + ', ') + clock(us / 1000, true);

/**
 * Returns who made a move.
 * @param {string | undefined} actor
 * @param {boolean} timeout Whether the move is the event of a timer.
 */
export const byline = (actor, timeout) => [timeout && 'timer', actor].filter(Boolean).join(' · ');

/** @param {Outage[]} [outages] The outages before one move. */
export const outageSummary = outages => outages && `after ${count(outages.length, 'outage')} (${length(outages.reduce((sum, o) => sum + o.to - o.from, 0))})`;

/** @param {Outage[]} outages The outages before one move. */
export function outageNotes(outages = []) {
	const notes = outages.slice(-maxNotes).map(o => el('p', { class: 'outage' },
		el('b', {}, `Outage of ${o.cause === 'crashed' ? 'up to ' : ''}${length(o.to - o.from)}`), ' before this move. ', causes[o.cause],
		el('small', {}, `${time(o.from, o.to)} to ${time(o.to, o.from)}`)));
	return [outages.length > maxNotes && el('p', { class: 'outage' }, `This move came ${outageSummary(outages)}. The latest follow.`), notes];
}

/** @param {Deadline | {unknown: string, why?: string}} d */
export function deadlineNote(d) {
	if ('why' in d) return el('div', { class: 'deadline' }, 'The deadline is unknown, because the previous state cannot be rebuilt.', details(d.unknown));
	if ('unknown' in d) return el('p', { class: 'deadline' }, `The deadline is unknown: ${d.unknown}.`);
	return el('p', { class: 'deadline' }, el('b', {}, 'Deadline ' + time(d.due, d.fired)),
		d.due > d.since ? `, ${length(d.due - d.since)} after the previous move.` : '.',
		d.added > 0 ? ` It was extended by ${length(d.added)} for outages.` : d.down > 0 && ` Outages took up to ${length(d.down)} of that time, and it was not extended.`,
		d.fired > d.due && ` The timer fired ${length(d.fired - d.due)} later.`,
		el('small', {}, 'Computed by the current code of the game.'));
}
