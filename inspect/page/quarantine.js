// The report of a machine whose newest state cannot be rebuilt.
import { el, number, count, date, clock } from './dom.js';

export function report(d, go) {
	const after = d.head - (d.good || 0);
	return [
		el('div', {},
			el('h2', {}, el('i', { class: 'health failing' }), d.since ? `In quarantine since ${date(d.since)}, ${clock(d.since)}` : 'The newest state cannot be rebuilt'),
			el('p', {}, d.cause),
			el('p', {}, d.good ? `It is good up to move ${number(d.good)}. ` : 'No state of it can be shown. ',
				after > 0 && `Of ${count(after, 'record')}${d.good ? ' after that' : ''}, ${number(d.intact || 0)} can be read. `,
				d.damaged_snapshots && `Damaged snapshots: ${d.damaged_snapshots.join(', ')}. `,
				d.good && d.intact === after ? 'So the program may be at fault: correct it, or take the game back.' : '“savepoint recover” brings back what is left.')),
		d.good > 0 && el('button', { name: 'good', onclick: () => go(d.good) }, 'Show move ' + number(d.good)),
	];
}
