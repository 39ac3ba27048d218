// A part of a game's history, built from the server's timeline responses.
import { number } from './dom.js';
import { byline } from './timers.js';

// Game stores a game's records as columns. Gaps in the history also have an index.
export class Game {
	seq = []; event = []; actor = []; phase = []; time = [];
	events = []; actors = []; phases = [];
	snapshots = []; marks = []; problems = new Map(); match = null; reasons = {};
	/** @type {Set<number>} The seqs of the events of timers. */
	timeouts = new Set();
	/** @type {Map<number, import('./timers.js').Outage[]>} Outages, by the seq of the next record. */
	outages = new Map();
	/** @type {Map<number, {because?: string, changes?: string}>} The saves fetched so far, by seq. */
	saves = new Map();
	/** @type {Map<string, string>} The players' names by actor. A change replaces the map. */
	names = new Map();

	constructor(t) {
		Object.assign(this, { base: t.base || 0, after: t.after, outline: t.outline || [], outlined: t.head.seq });
		this.add(t);
	}

	// has reports whether a record is in this part, or would be if it existed.
	has(seq) { return (seq > this.after || this.after <= this.base) && (seq <= this.to || this.to >= this.head.seq); }

	add(t) {
		this.head = t.head;
		this.to = t.to;
		Object.assign(this.reasons, t.reasons);
		const players = Object.entries(t.players || {});
		if (players.some(([actor, name]) => this.names.get(actor) !== name)) this.names = new Map([...this.names, ...players]);
		const known = {};
		for (const list of ['events', 'actors', 'phases']) {
			known[list] = t[list].map(name => {
				const i = this[list].indexOf(name);
				return i >= 0 ? i : this[list].push(name) - 1;
			});
		}
		let i = 0, time = 0;
		const put = (seq, event, actor, phase, time) => { this.seq.push(seq); this.event.push(event); this.actor.push(actor); this.phase.push(phase); this.time.push(time); };
		const gaps = [...t.gaps];
		for (const [from, to] of t.runs) {
			while (gaps.length && gaps[0].from < from) this.gap(gaps.shift(), put, time, t.snapshots);
			for (let seq = from; seq <= to; seq++, i++) put(seq, known.events[t.event[i]], known.actors[t.actor[i]], known.phases[t.phase[i]], (time += t.time[i]));
		}
		for (const g of gaps) this.gap(g, put, time, t.snapshots);
		this.snapshots.push(...t.snapshots);
		this.marks.push(...t.marks);
		for (const seq of t.timeouts || []) this.timeouts.add(seq);
		for (const o of t.outages || []) this.outages.set(o.seq, [...(this.outages.get(o.seq) || []), o]);
		if (this.states || (!this.seq.length && t.snapshots.length)) { // a kind that stores only states
			this.states = true;
			this.events = ['snapshot']; this.actors = [''];
			for (const s of t.snapshots) if (!(s <= this.seq.at(-1))) put(s, 0, 0, 0, 0);
		}
	}

	// gap adds an index for unreadable records, and one for each snapshot among them.
	gap(g, put, time, snapshots) {
		this.problems.set(g.from, g.to > g.from ? number(g.from) + ' to ' + number(g.to) + ' cannot be read' : 'cannot be read');
		put(g.from, 0, 0, this.phase.at(-1) ?? 0, time);
		for (const seq of snapshots.filter(s => s > g.from && s <= g.to)) {
			this.problems.set(seq, 'only its state is stored');
			put(seq, 0, 0, this.phase.at(-1), time);
		}
	}

	/**
	 * Returns who made a move: its actor, a timer, or both.
	 * @param {number} i The index of the record.
	 */
	by(i) { return byline(this.nameOf(this.actors[this.actor[i]]), this.timeouts.has(this.seq[i])); }

	/**
	 * Returns the name to show for an actor.
	 * @param {string} actor
	 */
	nameOf(actor) { return this.names.get(actor) || actor; }

	// placeOf returns the index of a record. If the record is missing, it returns -1, or the index
	// of the next record if near is set.
	placeOf(seq, near) {
		let low = 0, high = this.seq.length;
		while (low < high) { const mid = (low + high) >> 1; this.seq[mid] < seq ? (low = mid + 1) : (high = mid); }
		return near ? Math.min(low, this.seq.length - 1) : this.seq[low] === seq ? low : -1;
	}
}
