// @ts-check
// The line above the table. It invites the player to kill the server, and reports where the game
// resumed after a restart.
import { at, put } from './dom.js';
import { ask, isLocal, onAway } from './server.js';

/**
 * @typedef {object} Progress The part of a table's message that concerns restarts.
 * @property {string} Process identifies the run of the server
 * @property {number} Move the game's latest move
 * @property {boolean} Durable whether the game is stored in a file
 */

const line = /** @type {HTMLElement} */ (at('restart'));

/** @type {Progress | undefined} */
let latest;

onAway(away => invite(away ? `The game was at move ${latest?.Move}. If you killed the server, run its command again.` : undefined));

/**
 * noteRestart reports a restart if a message comes from a different process than the one before.
 * @param {string} id the table
 * @param {Progress} now
 */
export async function noteRestart(id, now) {
	const before = latest;
	latest = now;
	if (!before) invite();
	if (!before || before.Process === now.Process) return;
	const text = await ask('resumed?' + new URLSearchParams({ id })).then(
		resumed => describe(resumed.Move, before.Move),
		() => 'The server restarted.');
	if (latest.Process === now.Process) say(text, true);
}

/**
 * describe compares the move at which the game resumed with the last one that this page received.
 * @param {number} resumed 0 if the server did not find the game
 * @param {number} seen
 */
function describe(resumed, seen) {
	if (resumed === 0) return 'The server restarted without this game, and began a new one.';
	const start = `The server restarted. The game resumed at move ${resumed}`;
	if (resumed === seen) return `${start}, the last move that this page had seen.`;
	if (resumed > seen) return `${start}; this page had seen up to move ${seen}.`;
	return `${start}, but this page had already seen move ${seen}.`;
}

/**
 * invite shows a text only to a player who can kill the server and get the game back.
 * @param {string} [text]
 */
function invite(text = 'Try killing the server: its terminal shows the command.') {
	say(isLocal && latest?.Durable ? text : '', false);
}

/**
 * @param {string} text
 * @param {boolean} resumed
 */
function say(text, resumed) {
	put(line, text || null);
	line.classList.toggle('resumed', resumed);
}
