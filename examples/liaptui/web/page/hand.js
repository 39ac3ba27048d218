// The player's actions: taking a seat, declaring, and playing pieces.
import { el, put, at, count } from './dom.js';
import { disc, nameOf, wordsOf } from './pieces.js';
import { act, isLocal } from './server.js';
import { forbidden, setName } from './words.js';

const chosen = new Set(); // indexes into the hand
let table, id, held = '';
let sent = ''; // The Step of the move in flight. The next table may arrive before its response.

// hand shows the player's pieces and available actions.
export function hand(of, t) {
	[id, table] = [of, t];
	const now = JSON.stringify(t.Hand);
	if (now !== held) {
		held = now;
		chosen.clear();
		put(at('hand'), t.Hand?.map(own));
	}
	at('refusal').textContent = '';
	draw();
}

// focusHand takes the focus from the header, so that Enter makes the move.
export function focusHand() {
	if (!at('mine').contains(document.activeElement)) at('mine').focus({ preventScroll: true });
}

// own returns the element for a piece in the player's hand.
function own(p, place) {
	return el('button', { type: 'button', class: 'own', id: 'piece-' + place, 'data-piece': p, 'aria-pressed': 'false', 'aria-label': wordsOf(p) + ', ' + p, onclick: () => choose(place) },
		disc(p), el('span', { 'aria-hidden': 'true' }, nameOf(p) + ' ', el('b', {}, p)));
}

function choose(place) {
	if (!chosen.delete(place)) chosen.add(place);
	focusHand();
	draw();
}

// draw shows the selection and the actions, and preserves the focus.
function draw() {
	for (const b of at('hand').children) b.setAttribute('aria-pressed', chosen.has(Number(b.id.slice(6))));
	at('mine').classList.toggle('busy', sent === table.Step);
	const focus = document.activeElement?.id;
	const next = el('div', {}, actions());
	if (at('name') && next.querySelector('#name')) return; // The user may be typing.
	put(at('actions'), [...next.children]);
	if (focus) at(focus)?.focus({ preventScroll: true });
}

const button = (name, text, does, properties) => el('button', { type: 'button', id: 'do-' + name, onclick: does, ...properties }, text);

function actions() {
	const t = table;
	if (t.Phase === 'waiting') return waiting(t);
	if (t.Phase === 'game_over') return null;
	if (t.You < 0) return el('p', { class: 'hint' }, 'You are watching.');
	if (t.ToMove !== t.You) return el('p', { class: 'hint' }, t.Seats[t.You].Missed > 0 && 'Your time was up, and a bot has moved for you.');
	switch (t.Phase) {
	case 'preparation': return [
		el('p', { class: 'hint' }, 'You have no piece above 9 points. After a new deal you start, and the round counts more.'),
		button('redeal', 'New deal', () => move('redeal', { Redeal: true }), { class: 'main' }), button('keep', 'Keep this hand', () => move('redeal', { Redeal: false })),
	];
	case 'declaration': return [
		el('div', { class: 'numbers', role: 'group', 'aria-label': 'Piles to take' }, Array.from({ length: 9 }, (_, n) =>
			button('declare-' + n, n, () => move('declare', { Piles: n }), { disabled: !t.Allowed.includes(n) }))),
		t.Allowed.length < 9 && el('p', { id: 'forbidden', class: 'hint' }, forbidden(t)),
	];
	case 'turn': {
		const pieces = pick(), [text, ready] = plan(t, pieces);
		return button('play', text, () => move('play', { Pieces: pieces }), { class: 'main', disabled: !ready });
	}
	}
}

const pick = () => [...chosen].sort((a, b) => a - b).map(place => table.Hand[place]);

// plan returns the button's label, and whether the selected pieces can be played.
function plan(t, pieces) {
	if (t.Plays.length) {
		const n = t.Plays[0].Pieces.length;
		return [pieces.length === n ? 'Play ' + count(n, 'piece') : 'Choose ' + count(n, 'piece'), pieces.length === n];
	}
	if (!pieces.length) return ['Choose a set', false];
	const set = t.Sets.find(s => String([...s.Pieces].sort()) === String([...pieces].sort()));
	return set ? ['Play ' + setName(set.Set), true] : ['That is not a set', false];
}

async function move(what, how) {
	await send(what, { Step: table.Step, Nonce: String(Math.random()), ...how });
}

async function send(what, how) {
	if (sent === table.Step) return;
	const after = (sent = table.Step);
	draw();
	try {
		await act(what, { ID: id, ...how });
	} catch (e) {
		at('refusal').textContent = e.message;
	}
	if (sent !== after) return;
	sent = '';
	at('mine').classList.remove('busy');
}

// waiting shows how to fill the free seats.
function waiting(t) {
	const free = t.Seats.filter(s => !s.Name).length;
	if (!free) return null;
	if (t.You < 0) {
		const name = el('input', { id: 'name', maxlength: 24, autocomplete: 'nickname', 'aria-label': 'Your name', placeholder: 'Your name', value: localStorage.getItem('name') ?? '' });
		return el('form', { class: 'sit', onsubmit: e => { e.preventDefault(); localStorage.setItem('name', name.value); send('sit', { Name: name.value }); } },
			name, el('button', { id: 'do-sit', class: 'main' }, 'Sit down'));
	}
	const isHereOnly = isLocal || ['0.0.0.0', '[::]'].includes(location.hostname); // To a friend, this page's address means their own computer.
	const address = isHereOnly && t.Network ? t.Network + 'table' + location.search : location.href;
	const link = el('input', { id: 'link', readonly: true, value: address, 'aria-label': 'The link for your friends', onfocus: e => e.target.select() });
	const copy = async e => {
		link.select();
		try { await navigator.clipboard.writeText(link.value); e.target.textContent = 'Copied'; } catch { document.execCommand('copy'); }
	};
	return [el('p', { class: 'hint' }, 'Send this link to your friends. ' + count(free, 'seat is', 'seats are') + ' free.',
		isHereOnly && !t.Network && el('small', {}, 'It works on this computer only. For others, stop the server and start it with ', el('code', {}, '-http 0.0.0.0:' + (location.port || 80)), '.')),
		el('div', { class: 'sit' }, link, button('copy', 'Copy', copy)), button('bots', 'Start with bots on the free seats', () => send('bots', {}), { class: 'main' })];
}

// The digit keys select pieces, Space selects the focused piece, and Enter plays the selection.
addEventListener('keydown', e => {
	if (e.metaKey || e.ctrlKey || e.altKey || e.target.matches?.('input') || document.querySelector('dialog[open]')) return;
	const place = Number(e.key) - 1;
	if (table?.Phase === 'declaration' && at('do-declare-' + e.key)) at('do-declare-' + e.key).focus();
	else if (table?.Hand && place >= 0 && place < table.Hand.length) choose(place);
	else if (e.key === 'Enter' && e.target.matches?.('.own') && at('do-play')?.disabled === false) at('do-play').click();
	else if (e.key === 'Enter' && !e.target.matches?.('button, a')) at('do-play')?.click();
	else return;
	e.preventDefault();
});
