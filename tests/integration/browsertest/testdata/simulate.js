// simulatePlayback plays the game on a simulated clock, so that a test of the timing does not depend
// on the load of the host. It returns the moves that the page has drawn, with their times in
// milliseconds. The server takes latency(i) milliseconds for request number i for states, and every
// timer fires up to jitter milliseconds late. Requests fail at the times for which isDown holds.
window.simulatePlayback = async (latency, jitter, isDown = () => false) => {
	const real = { fetch: window.fetch.bind(window), setTimeout: window.setTimeout.bind(window) };
	const timers = new Map(), requests = [], drawn = [];
	let now = 0, lastTimer = 1e6, asked = 0;

	performance.now = () => now;
	window.clearTimeout = id => timers.delete(id);
	window.setTimeout = (fn, delay = 0) => {
		timers.set(++lastTimer, { fn, at: now + Math.floor(delay) + (lastTimer % 3) * jitter / 2 });
		return lastTimer;
	};
	window.fetch = (to, options) => {
		if (isDown(now)) return Promise.reject(new TypeError('the server is down'));
		const response = real.fetch(to, options).then(async r => {
			const text = await r.text();
			return { ok: r.ok, status: r.status, text: () => text };
		});
		requests.push(response);
		return new Promise(done => setTimeout(() => done(response), to.includes('states?') ? latency(asked++) : 0));
	};

	const play = document.querySelector('button.play'), title = document.querySelector('.state h2');
	new MutationObserver(() => drawn.push({ Move: +title.textContent.match(/\d+/)[0], At: now })).observe(title, { childList: true });
	play.click();
	while (play.ariaLabel === 'Stop' && now < 60000) {
		await Promise.allSettled(requests.splice(0));
		const [id, timer] = [...timers].reduce((a, b) => (b[1].at < a[1].at ? b : a));
		timers.delete(id);
		now = timer.at;
		timer.fn();
		await new Promise(done => real.setTimeout(done));
	}
	return drawn;
};
