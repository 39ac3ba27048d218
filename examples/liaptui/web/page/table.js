// The table: the seats, the pieces played and the status. The player's actions are in hand.js.
import { el, put, at, count } from './dom.js';
import { piece } from './pieces.js';
import { watch, isAway, isLocal } from './server.js';
import { status, news, nameAt, setName } from './words.js';
import { hand, focusHand } from './hand.js';
import { noteRestart } from './restart.js';

const id = new URLSearchParams(location.search).get('id') || '';
const places = ['south', 'west', 'north', 'east']; // in play order, starting with the viewer

let shown, until; // the latest table, and the deadline for the current move

watch(id, show, text => put(at('centre'), el('h1', { class: 'status' }, text), el('a', { class: 'button', href: './' }, 'All tables')));

function show(t) {
	const old = shown;
	shown = t;
	until = Date.now() + t.Left;
	const round = t.Round ? 'Round ' + t.Round + (t.Multiplier > 1 ? ', points × ' + t.Multiplier : '') : '';
	put(at('round'), round);
	const said = news(t, old);
	if (said) put(at('news'), said);
	document.title = (t.ToMove >= 0 && t.ToMove === t.You ? '● ' : '') + 'Liap Tui';

	const felt = at('felt');
	felt.dataset.step = t.Step;
	felt.dataset.phase = t.Phase;
	at('mine').classList.toggle('watches', t.You < 0 || t.Phase === 'waiting');
	felt.style.setProperty('--time', t.Time + 'ms');
	felt.dataset.taker = t.Phase === 'turn_results' ? placeOf(t, t.Taker) : '';
	put(at('seats'), t.Seats.map((s, seat) => place(t, s, seat, old)));
	put(at('centre'), centre(t));
	put(at('last'), last(t));
	hand(id, t);
	noteRestart(id, t);
	tick();

	at('history').hidden = !isLocal || t.Phase !== 'game_over' && t.Seats.some((s, seat) => !s.Bot && seat !== t.You); // it shows all hands
	at('history').href = 'debug/savepoint/machine?' + new URLSearchParams({ kind: 'liaptui', id });
}

const placeOf = (t, seat) => places[(seat - Math.max(t.You, 0) + 4) % 4];

// place returns the elements for a seat and the pieces that its player has played.
function place(t, s, seat, old) {
	const play = t.Plays.find(p => p.Seat === seat);
	const fresh = play && old && !old.Plays.some(p => p.Seat === seat);
	const moves = t.ToMove === seat;
	return el('div', { class: 'seat ' + placeOf(t, seat), id: 'seat-' + seat, 'data-moves': moves },
		el('div', { class: s.Name ? 'plate' : 'plate free' },
			el('b', { class: 'name' }, s.Name || 'Free seat'),
			s.Missed > 0 && el('small', {}, 'away'),
			t.Round > 0 && el('span', { class: 'score', title: 'Points' }, s.Score, el('span', { class: 'unseen' }, ' points')),
			piles(s),
			moves && !s.Bot && t.Time > 0 && [el('small', { id: 'seconds', role: 'timer' }), el('i', { id: 'time' })]),
		seat !== t.You && el('div', { class: 'backs', role: 'img', 'aria-label': count(s.Pieces, 'piece') + ' in the hand' }, Array.from({ length: s.Pieces }, () => el('i'))),
		el('div', { class: 'play' + (fresh ? ' fresh' : '') + (t.Taker === seat ? ' best' : ''), 'data-n': play?.Pieces.length },
			play?.Pieces.map(p => piece(p))));
}

// piles shows how many piles a player has declared, and taken.
function piles(s) {
	if (s.Declared < 0) return null;
	const marks = Array.from({ length: Math.max(s.Declared, s.Piles) }, (_, i) => el('i', { class: i >= s.Declared ? 'over' : i < s.Piles ? 'taken' : '' }));
	const text = 'took ' + s.Piles + ' of ' + s.Declared;
	return el('span', { class: 'piles', title: text }, el('span', { 'aria-hidden': 'true' }, marks), s.Piles + '/' + s.Declared, el('span', { class: 'unseen' }, text));
}

function centre(t) {
	const over = t.Phase === 'scoring' || t.Phase === 'game_over';
	return [
		el('h1', { class: 'status', id: 'status' }, status(t)),
		over && el('table', { class: 'scores' },
			el('thead', {}, el('tr', {}, ['Player', 'Said', 'Took', 'Points', 'Total'].map(h => el('th', { scope: 'col' }, h)))),
			el('tbody', {}, t.Seats.map((s, seat) => el('tr', { class: t.Winners?.includes(seat) && 'winner' },
				el('th', { scope: 'row' }, nameAt(t, seat)), el('td', {}, s.Declared), el('td', {}, s.Piles), el('td', {}, (s.Gained > 0 ? '+' : '') + s.Gained), el('td', {}, s.Score + (t.Phase === 'scoring' ? s.Gained : 0)))))),
		t.Phase === 'game_over' && el('a', { class: 'button', href: './' }, t.You < 0 ? 'Play yourself' : 'Play again'),
		t.Phase === 'turn' && t.Plays.length > 0 && el('p', { class: 'led' }, 'To beat: ' + setName(t.Plays[0].Set)),
	];
}

// last shows the previous turn: the pieces played, and who won them.
function last(t) {
	if (!t.Last.length) return null;
	return [el('span', {}, 'Last: ' + nameAt(t, t.LastTaker) + ' took ' + count(t.Last[0].Pieces.length, 'pile')),
		t.Last.map(p => el('span', { class: 'group' + (p.Seat === t.LastTaker ? ' best' : ''), title: nameAt(t, p.Seat) }, p.Pieces.map(x => piece(x))))];
}

// tick shows how much time is left for the move.
function tick() {
	if (!at('seconds')) return;
	const left = Math.max(0, until - Date.now());
	put(at('seconds'), Math.ceil(left / 1000) + ' s');
	at('time').style.scale = left / shown.Time + ' 1';
}

setInterval(() => isAway() || tick(), 250); // A player's clock is paused while the server is down.

at('help').addEventListener('click', () => {
	focusHand(); // The dialog returns the focus to where it was.
	at('rules').showModal();
});
