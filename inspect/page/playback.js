// @ts-check
// Plays a game's records at a steady speed, however long each takes to fetch and draw.

const slack = 250; // milliseconds of delay that a playback makes up for without skipping records

/**
 * Advances through the records by the clock. After a short delay, it catches up by playing at up to
 * twice the speed. After a longer one, it skips to the record that is due. Time without
 * a server does not count.
 * @param {number} speed Records per second.
 * @param {() => boolean} busy Reports whether the current record has yet to be drawn.
 * @param {() => boolean} away Reports whether the server is unreachable.
 * @param {(n: number) => void} advance Moves on by n records. It may stop the playback.
 * @returns {() => void} a function that stops the playback
 */
export function playback(speed, busy, away, advance) {
	const period = 1000 / speed;
	let due = NaN; // when to show the next record; unknown at the start and after an outage
	let timer = setTimeout(step);

	function step() {
		const now = performance.now();
		let n = 0;
		if (away()) due = NaN;
		else if (!busy()) {
			due ||= now + period;
			const late = now - due;
			if (late > slack) n = 1 + Math.floor(late / period);
			else if (late > -period / 4) n = 1; // Timers also fire a little early.
			due += n * period;
		}
		timer = setTimeout(step, Math.max(period / 2, due - now || 0));
		if (n) advance(n);
	}

	return () => clearTimeout(timer);
}
