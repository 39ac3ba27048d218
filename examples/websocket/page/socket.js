// This is the other end of socket.go. It knows no game's rules.

const silence = 15000; // After three missed heartbeats, the connection is dead.
const finalCodes = [1007, 1009, 4404]; // a malformed request, one that is too large, no such game

/**
 * @template View
 * @typedef {object} Handlers
 * @property {(view: View) => void} view gets each view, and the current one after a reconnect
 * @property {(milliseconds: number) => void} clock gets the time that is left for the turn
 * @property {(online: boolean) => void} online reports whether the connection works
 * @property {(why: string) => void} ended reports that reconnecting would not help
 */

/**
 * Follows a game, and returns a function that sends a move. Its promise resolves to "" once the
 * move is stored, or to the reason for a refusal. The view that shows the move may arrive later.
 *
 * @template View
 * @param {string} path
 * @param {Handlers<View>} on
 * @returns {(move: object) => Promise<string>}
 */
export function connect(path, on) {
	/** @type {Map<string, {request: string, resolve: (refused: string) => void}>} */
	const unanswered = new Map();
	/** @type {WebSocket} */
	let socket;
	let timer = 0, failures = 0, ended = '';

	/** @param {number} milliseconds @param {() => void} action */
	function schedule(milliseconds, action) {
		clearTimeout(timer);
		timer = setTimeout(action, milliseconds);
	}

	function open() {
		socket = new WebSocket(new URL(path, location.href).href.replace(/^http/, 'ws'));
		socket.onopen = () => unanswered.forEach(({ request }) => socket.send(request));
		socket.onmessage = event => receive(JSON.parse(event.data));
		socket.onclose = event => finalCodes.includes(event.code) ? end(event.reason) : reconnect();
		schedule(silence, reconnect);
	}

	/** @param {{Key: string, Refused?: string} | {View?: View, Left: number}} message */
	function receive(message) {
		schedule(silence, reconnect);
		if ('Key' in message) {
			unanswered.get(message.Key)?.resolve(message.Refused ?? '');
			unanswered.delete(message.Key);
		} else {
			if (message.View !== undefined) on.view(message.View);
			on.clock(message.Left);
		}
		// A server with a full disk still sends views, so a view alone does not end an outage.
		if ('Key' in message || unanswered.size === 0) {
			failures = 0;
			on.online(true);
		}
	}

	// Each connection starts with the current view. Because the old one is abandoned first, an
	// older view never follows a newer one.
	function reconnect() {
		socket.onopen = socket.onmessage = socket.onclose = null;
		socket.close();
		schedule(Math.min(100 * 2 ** failures++, 1000) * (1 + Math.random()), open);
		on.online(false);
	}

	/** @param {string} why */
	function end(why) {
		clearTimeout(timer);
		ended = why || 'the server has closed the connection';
		unanswered.forEach(({ resolve }) => resolve(ended));
		on.ended(ended);
	}

	open();
	return move => new Promise(resolve => {
		if (ended) return resolve(ended);
		// A counter would repeat after a reload, and crypto.randomUUID requires HTTPS.
		const key = crypto.getRandomValues(new Uint32Array(3)).join('-');
		const request = JSON.stringify({ Key: key, Move: move });
		unanswered.set(key, { request, resolve });
		if (socket.readyState === WebSocket.OPEN) socket.send(request);
	});
}
