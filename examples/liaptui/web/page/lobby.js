// The lobby, where a player enters a name, opens a table or picks an existing one.
import { el, put, at } from './dom.js';
import { disc } from './pieces.js';
import { ask, act, isLocal } from './server.js';

const names = ['Amber', 'Bamboo', 'Cedar', 'Ginger', 'Indigo', 'Jasmine', 'Lotus', 'Maple', 'Olive', 'Pepper', 'Saffron', 'Willow'];
const name = at('name');

// The address that the server prints has the inspector's token. Store that where the inspector looks
// for it, and remove it from the address, which may be sent to friends.
const token = new URLSearchParams(location.search).get('token');
if (token) {
	localStorage.setItem('savepoint token ' + at('history').pathname, token);
	history.replaceState(null, '', location.pathname);
}

name.value = localStorage.getItem('name') || names[Math.floor(Math.random() * names.length)];
put(at('pieces'), [14, 11, 10, 7, 2].map(disc));
at('history').hidden = !isLocal;

// The server opens one table for each Nonce, however often a button is clicked. A page that the Back
// button restores needs a new one.
let Nonce = String(Math.random());
addEventListener('pagehide', () => { Nonce = String(Math.random()); });

/** @param {boolean} Bots whether bots take the other seats */
async function open(Bots) {
	localStorage.setItem('name', name.value);
	try {
		const { ID } = await act('new', { Name: name.value, Bots, Nonce });
		location.href = address(ID);
	} catch (e) {
		at('refusal').textContent = e.message;
	}
}

const address = id => 'table?' + new URLSearchParams({ id });

at('start').addEventListener('submit', e => { e.preventDefault(); open(true); });
at('do-friends').addEventListener('click', () => open(false));
at('do-bots').disabled = at('do-friends').disabled = false; // an earlier click would have been lost

const group = (title, tables) => tables?.length > 0 && [el('h2', {}, title), el('ul', {}, tables.map(row))];

function row(t) {
	const best = Math.max(...t.Seats.map(s => s.Score));
	return el('li', {}, el('a', { href: address(t.ID), 'data-table': t.ID },
		el('span', { class: 'players' }, t.Seats.map(s => el('span', { class: t.Round > 1 && s.Score === best && 'best' }, s.Name || 'free', t.Round > 1 && el('b', {}, s.Score)))),
		el('small', {}, t.Round ? 'round ' + t.Round : 'not begun')));
}

let drawn = '';
async function refresh() {
	if (document.hidden) return;
	const all = await ask('tables'), now = JSON.stringify(all);
	if (now === drawn || at('tables').contains(document.activeElement)) return; // Redrawing would lose the focus.
	drawn = now;
	put(at('tables'), group('Your games', all.Yours), group('Watch', [...(all.People || []).filter(t => t.You < 0), ...(all.Bots || [])]));
}

for (;; await new Promise(done => setTimeout(done, 2000))) await refresh().catch(() => {});
