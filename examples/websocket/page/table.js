// This file draws a table, and turns clicks into moves.
import { withFeatures } from './features.js';
import { connect } from './socket.js';

/**
 * These types mirror table.go.
 * @typedef {{Count: number, Face: number}} Bid
 * @typedef {{Loser: number, Bid: Bid, Dice: number[][] | null}} Round
 * @typedef {{Phase: string, Seconds: number, Turn: number, Next: number, Bidder: number,
 *   You: number, Cups: {Name: string, Dice: number[]}[], Bid: Bid, Last: Round | null}} Table
 */

/** @param {string} id */
const $ = id => /** @type {HTMLElement} */ (document.getElementById(id));
const name = /** @type {HTMLInputElement} */ ($('name'));
const count = /** @type {HTMLSelectElement} */ ($('count'));

/** @type {Table} */
let table;
/** @type {ReturnType<typeof connect>} */
let send;
let playedAt = '', deadline = 0, online = true;

/** @param {string} tag @param {string} className @param {(Node | string)[]} children */
function element(tag, className, ...children) {
	const e = Object.assign(document.createElement(tag), { className });
	e.append(...children);
	return e;
}

// These are the cells of a 3 by 3 grid that have a pip, by face.
const pips = ['', '4', '26', '246', '0268', '02468', '023568'];

/** @param {number} face is 0 for a hidden die */
function die(face, className = '') {
	const cells = [...'012345678'].map(i => element('i', pips[face].includes(i) ? 'pip' : ''));
	const e = element('span', `die ${face ? className : 'covered'}`, ...cells);
	return Object.assign(e, { role: 'img', ariaLabel: String(face || 'hidden') });
}

/** @param {number} seat @param {Node[]} dice */
function row(seat, dice, className = '') {
	const label = table.Cups[seat].Name + (seat === table.You ? ' (you)' : '');
	return element('li', className, element('b', '', label), ...dice.length ? dice : ['out']);
}

// Each of the viewer's own moves changes this value.
const position = () => `${table.You}/${table.Turn}`;

/**
 * A reply can overtake its view, so the controls stay disabled until the view shows the move.
 * @param {object} move
 */
async function play(move) {
	const at = playedAt = position();
	$('problem').textContent = '';
	showControls();
	const refused = await send({ ...move, Turn: table.Turn });
	if (refused) {
		$('problem').textContent = refused;
		if (playedAt === at) playedAt = '';
		showControls();
	}
}

const faces = [1, 2, 3, 4, 5, 6].map(face => {
	const button = element('button', '', die(face));
	button.onclick = () => play({ Type: 'raise', Count: Number(count.value), Face: face });
	return button;
});

function showControls() {
	const { Phase, You, Next, Cups, Bid } = table;
	$('controls').toggleAttribute('disabled', playedAt === position());
	$('invite').hidden = Phase !== 'open';
	$('join').hidden = Phase !== 'open' || You >= 0;
	$('start').hidden = Phase !== 'open' || You < 0 || Cups.length < 2;
	$('turn').hidden = Phase !== 'playing' || You !== Next;
	$('raise').hidden = count.length === 0;
	$('call').hidden = Bid.Count === 0;
	$('new').hidden = Phase !== 'over';
	const lowest = Number(count.value) === Bid.Count ? Bid.Face : 0;
	faces.forEach((button, i) => button.toggleAttribute('disabled', i < lowest));
}

function status() {
	const { Phase, You, Next, Cups } = table;
	if (Phase === 'open') return 'Waiting for players';
	if (Phase === 'over') return `${Cups[Next].Name} wins!`;
	return Next === You ? 'Your turn' : `${Cups[Next].Name} is thinking`;
}

/** @param {Round} round */
function showRound({ Loser, Bid, Dice }) {
	const why = Dice ? [`The bid was ${Bid.Count} × `, die(Bid.Face)] : ['Time ran out'];
	$('result').replaceChildren(...why, `. ${table.Cups[Loser].Name} lost a die.`);
	$('revealed').replaceChildren(...(Dice ?? []).map((dice, seat) =>
		row(seat, (dice ?? []).map(face => die(face, face === Bid.Face ? '' : 'faint')))));
}

/** @param {Table} view */
function show(view) {
	const { Turn, Next, Cups, Bid, Bidder, Last } = view;
	if (Turn !== table?.Turn) { // A reconnect must not reset what the player has selected.
		const counts = Cups.flatMap(cup => cup.Dice).map((_, i) => i + 1);
		const least = Bid.Face === 6 ? Bid.Count + 1 : Bid.Count;
		count.replaceChildren(...counts.filter(n => n >= least).map(n => new Option(String(n))));
	}
	table = view;
	$('table').hidden = false;
	$('status').textContent = status();
	$('cups').replaceChildren(...Cups.map((cup, seat) =>
		row(seat, cup.Dice.map(face => die(face)), Turn && seat === Next ? 'next' : '')));
	$('bid').replaceChildren(...Bid.Count ? [`${Cups[Bidder].Name} bids ${Bid.Count} × `, die(Bid.Face)] : []);
	$('last').hidden = !Last;
	if (Last) showRound(Last);
	showControls();
}

function showClock() {
	const seconds = Math.max(0, Math.ceil((deadline - performance.now()) / 1000));
	if (online) $('clock').textContent = table?.Phase === 'playing' ? `${seconds} s` : '';
}

const id = new URLSearchParams(location.search).get('table');
$('new').hidden = Boolean(id);
if (id) {
	send = connect(`/tables/${encodeURIComponent(id)}`, {
		view: withFeatures(show),
		clock(left) { deadline = performance.now() + left; showClock(); },
		online(now) { online = $('offline').hidden = now; },
		ended(why) {
			$('problem').textContent = why;
			$('table').hidden = $('offline').hidden = true;
			$('new').hidden = false;
		},
	});
	$('link').textContent = location.href;
	$('faces').append(...faces);
	$('join').onsubmit = event => { event.preventDefault(); play({ Type: 'join', Name: name.value }); };
	$('start').onclick = () => play({ Type: 'start' });
	$('call').onclick = () => play({ Type: 'call' });
	count.onchange = showControls;
	setInterval(showClock, 200);
}
