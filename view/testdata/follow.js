// follow calls show with each view, or gone if there is no such game. Call its result to stop.
function follow(url, show, gone) {
	const silence = 15000; // three missed heartbeats: the connection is dead
	let source, timer;
	const stop = () => { clearTimeout(timer); source?.close(); };
	const connectIn = ms => { clearTimeout(timer); timer = setTimeout(connect, ms); };
	function connect() {
		stop();
		connectIn(silence);
		let pause = 1000; // shorter if the stream has worked, as before a deploy
		source = new EventSource(url);
		source.addEventListener('message', e => { pause = 200; connectIn(silence); show(JSON.parse(e.data)); });
		source.addEventListener('alive', () => connectIn(silence));
		source.addEventListener('gone', () => { stop(); gone(); });
		source.addEventListener('error', () => { stop(); connectIn(pause * (1 + 2 * Math.random())); });
	}
	connect();
	return stop;
}
