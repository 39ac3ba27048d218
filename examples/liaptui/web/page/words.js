// Text descriptions of what happens at the table.
import { count } from './dom.js';
import { wordsOf } from './pieces.js';

const sets = {
	SINGLE: 'a single piece', PAIR: 'a pair', THREE_OF_A_KIND: 'three soldiers', STRAIGHT: 'a straight', FOUR_OF_A_KIND: 'four soldiers',
	EXTENDED_STRAIGHT: 'a straight of four', EXTENDED_STRAIGHT_5: 'a straight of five', FIVE_OF_A_KIND: 'five soldiers', DOUBLE_STRAIGHT: 'a double straight',
};

export const setName = set => sets[set] || 'no set';

export const nameAt = (t, seat) => (seat === t.You ? 'You' : t.Seats[seat].Name);

const verb = (t, seat, you, other) => nameAt(t, seat) + ' ' + (seat === t.You ? you : other);

/**
 * forbidden explains each number of piles that the viewer may not declare now.
 * @param {{Allowed: number[], Seats: {Declared: number}[]}} t
 */
export function forbidden(t) {
	const declared = t.Seats.map(s => s.Declared).filter(n => n >= 0);
	const makesEight = declared.length === t.Seats.length - 1 ? declared.reduce((left, n) => left - n, 8) : -1;
	return [
		makesEight !== 0 && !t.Allowed.includes(0) && 'Not 0: that would be your third 0 in a row.',
		makesEight >= 0 && `Not ${makesEight}: the total must not be 8.`,
	].filter(Boolean).join(' ');
}

// status describes what the table is waiting for.
export function status(t) {
	const mine = t.ToMove >= 0 && t.ToMove === t.You;
	switch (t.Phase) {
	case 'waiting': return t.Seats.some(s => !s.Name) ? 'Waiting for players' : 'Here we go';
	case 'preparation':
		if (t.ToMove < 0) return 'The pieces are dealt';
		return mine ? 'Your hand is weak' : nameAt(t, t.ToMove) + ' may ask for a new deal';
	case 'round_start': return verb(t, t.Starter, 'start', 'starts') + ' round ' + t.Round;
	case 'declaration': return mine ? 'How many piles will you take?' : nameAt(t, t.ToMove) + ' declares';
	case 'turn':
		if (!t.Plays.length) return mine ? 'Your turn: begin with any set' : verb(t, t.ToMove, '', 'begins');
		return mine ? 'Your turn: play ' + count(t.Plays[0].Pieces.length, 'piece') : nameAt(t, t.ToMove) + ' plays';
	case 'turn_results': return verb(t, t.Taker, 'take', 'takes') + ' ' + count(t.Plays[0].Pieces.length, 'pile');
	case 'scoring': return 'Round ' + t.Round + ' is over';
	case 'game_over': return t.Winners.map(seat => nameAt(t, seat)).join(' and ') + (t.Winners.length === 1 && t.Winners[0] !== t.You ? ' wins' : ' win') + ' the game';
	}
	return '';
}

// news describes what has happened since an older table, for screen readers.
export function news(t, old) {
	const fresh = t.Plays.slice(old && old.Round === t.Round && old.Plays.length < t.Plays.length ? old.Plays.length : t.Plays.length);
	const said = fresh.map(p => verb(t, p.Seat, 'play', 'plays') + ' ' + p.Pieces.map(wordsOf).join(', '));
	if (old?.Phase === 'declaration') {
		t.Seats.forEach((s, i) => { if (s.Declared >= 0 && old.Seats[i].Declared < 0) said.push(verb(t, i, 'declare', 'declares') + ' ' + s.Declared); });
	}
	if (!old || status(old) !== status(t)) said.push(status(t));
	return said.join('. ');
}
