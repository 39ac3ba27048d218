// The report for a machine whose latest state cannot be rebuilt.
import { el, number, count, date, clock } from './dom.js';
import { details } from './unshown.js';

export function report(d, go) {
	const after = d.head - (d.good || 0);
	return [
		el('div', {},
			el('h2', {}, el('i', { class: 'health failing' }), d.since ? `In quarantine since ${date(d.since)}, ${clock(d.since)}` : 'The latest state cannot be rebuilt'),
			el('p', {}, d.why),
			el('p', {}, d.good ? `It can be rebuilt up to move ${number(d.good)}. ` : 'None of its states can be shown. ',
				after > 0 && `Of ${count(after, 'record')}${d.good ? ' after that' : ''}, ${number(d.intact || 0)} can be read. `,
				d.damaged_snapshots && `Damaged snapshots: ${d.damaged_snapshots.join(', ')}. `,
				d.good && d.intact === after ? 'The application may therefore be at fault: fix it, or roll the game back.' : '“savepoint recover” restores what is left.'),
			details(d.cause)),
		d.good > 0 && el('button', { name: 'good', onclick: () => go(d.good) }, 'Show move ' + number(d.good)),
	];
}
