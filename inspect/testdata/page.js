// Runs the parts of the page that need no browser. It follows the server given as its argument, and
// prints what the page would be told.
globalThis.location = new URL(process.argv[2]);
globalThis.history = { replaceState() {} };
const { ask, listen, onSilence, recordAt } = await import('./server.js');
const { apart } = await import('./timeline.js');

const there = fetch;
globalThis.fetch = (to, options) => there(new URL(to, process.argv[2]), options);
// The page also reports a server that is only slow, which any server is on a busy host.
const later = setTimeout;
globalThis.setTimeout = (fn, ...rest) => (String(fn).includes('patience') ? undefined : later(fn, ...rest));
globalThis.document = Object.assign(new EventTarget(), { hidden: false });

for (const [i, j, right] of [[5, 6, 900], [6, 5, 900], [5, 5.1, 110], [5, 50, 900]]) {
	const lines = [i, j].map(i => ({ i, w: 20, left: Math.min(right - 20, 90 + i) }));
	apart(lines, right);
	const [a, b] = lines.toSorted((a, b) => a.i - b.i);
	if (a.left + a.w > b.left || b.left + b.w > right) console.log('the labels overlap', a, b);
}

for (const [at, want] of [['0s', 2], ['1', '1'], [undefined, undefined]]) recordAt('tables', 'a', at).then(seq => seq === want || console.log('the address', at, 'is record', seq));

let last;
onSilence((since, why) => {
	const now = since ? 'silent: ' + why : 'back';
	if (now === last) return; // Each retry reports it again.
	console.log(last = now);
	if (since && !why) ask('').then(o => console.log('asked: ' + o.path));
});
let heard = 0;
listen(() => 'live', { overview: () => { if (!heard++) console.log('hears'); } });
