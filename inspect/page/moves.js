// The list of a game's records. Only the visible rows are in the DOM, so the list can be of any
// length.
import { el, number, span, colour, soon } from './dom.js';
import { ask } from './server.js';
import { outageSummary } from './timers.js';

const height = 26;
const maxSaves = 100; // records in one request

/**
 * Returns the option for an event or an actor.
 * @param {string} name
 * @param {boolean} [selected]
 */
const option = (name, selected) => el('option', { value: '=' + name, selected }, name || 'nobody');

export class Moves {
	/**
	 * @param {{event?: string, actor?: string}} query the filters in the page's URL
	 * @param {(i: number) => void} seek is called with the index of a record that was clicked
	 * @param {() => void} filter is called when a filter changes
	 */
	constructor({ event, actor }, seek, filter) {
		this.ended = new AbortController();
		this.draw = soon(() => this.paint());
		this.events = el('select', { 'aria-label': 'Event', onchange: filter }, el('option', { value: '' }, 'All events'), event !== undefined && option(event, true));
		this.actors = el('select', { 'aria-label': 'Actor', onchange: filter }, el('option', { value: '' }, 'All actors'), actor !== undefined && option(actor, true));
		this.rows = el('div', { class: 'rows' });
		this.scroll = el('div', { class: 'scroll', tabIndex: 0, onscroll: () => this.draw() }, this.rows);
		this.element = el('section', { class: 'records', 'aria-label': 'Moves' }, el('div', { class: 'filters' }, this.events, this.actors), this.scroll);
		this.rows.addEventListener('click', e => { const r = e.target.closest('[data-i]'); if (r) seek(+r.dataset.i); });
		this.sizes = new ResizeObserver(() => this.draw());
		this.sizes.observe(this.scroll);
	}

	end() { this.sizes.disconnect(); this.ended.abort(); }

	// filters returns the selected filters. Each name is wrapped in a list, because it may be
	// empty.
	filters() { return { event: this.events.value && [this.events.value.slice(1)], actor: this.actors.value && [this.actors.value.slice(1)] }; }

	/**
	 * Returns the option of the actor with a name, which may be quoted or in another letter case.
	 * @param {string} name
	 * @returns {HTMLOptionElement | undefined}
	 */
	actorNamed(name) {
		return [...this.actors.options].find(o => o.value && [o.text, `"${o.text}"`].some(text => text.toLowerCase() === name.toLowerCase()));
	}

	// set shows the matching records, and scrolls the one at index at to the middle if it is out of
	// view. With discreet, as in a player's view, saves do not tell what they changed.
	set(game, at, discreet) {
		for (const [select, names] of [[this.events, game.events], [this.actors, game.actors]]) {
			const there = new Set([...select.options].map(o => o.value));
			select.append(...names.filter(n => !there.has('=' + n)).map(n => option(n)));
			select.hidden = !!game.states;
		}
		if (game.names !== this.names) for (const o of [...this.actors.options].slice(1)) o.textContent = game.nameOf(o.value.slice(1)) || 'nobody';
		this.element.classList.toggle('saves', game.events.includes('changed')); // Their names need room.
		this.reveal ||= at !== this.at || game !== this.game || !game.match !== !this.list;
		if (game !== this.game || game.names !== this.names || discreet !== this.discreet) this.drawn = new Map(); // rows, by position and index
		this.game = game; this.at = at; this.discreet = discreet; this.names = game.names;
		this.list = game.match ? [...game.match.keys()].filter(i => game.match[i]) : null;
		const n = this.list ? this.list.length : game.seq.length;
		this.rows.style.setProperty('--digits', number(game.to).length);
		this.rows.style.height = n * height + 'px';
		this.draw();
	}

	paint() {
		const g = this.game;
		if (!g) return;
		const seen = this.scroll.clientHeight;
		if (this.reveal && seen) {
			const top = (this.list ? this.list.findIndex(i => i >= this.at) : this.at) * height;
			if (top < this.scroll.scrollTop + height || top + 2 * height > this.scroll.scrollTop + seen) this.scroll.scrollTop = top - seen / 2 + height;
			this.reveal = false;
		}
		const first = Math.max(0, Math.floor(this.scroll.scrollTop / height) - 2), n = this.list ? this.list.length : g.seq.length;
		const last = Math.min(n, first + Math.ceil(seen / height) + 5), rows = new Map();
		for (let r = first; r < last; r++) {
			const i = this.list ? this.list[r] : r, key = r + ' ' + i, row = this.drawn.get(key) ?? this.row(r, i);
			row.classList.toggle('now', i === this.at);
			rows.set(key, row);
		}
		// Rows that stay are left in place, so that the browser does not lay them out again.
		const kept = new Set(rows.values());
		for (const row of [...this.rows.children]) if (!kept.has(row)) row.remove();
		let next = this.rows.firstChild;
		for (const row of kept) row === next ? (next = next.nextSibling) : this.rows.insertBefore(row, next);
		this.drawn = rows;
		if (seen) this.fetchSaves();
	}

	// fetchSaves names the visible saves, with one request at a time.
	async fetchSaves() {
		if (this.fetching || this.discreet) return;
		const g = this.game, mayBeSave = i => /^(changed$|\()/.test(g.events[g.event[i]]) && !g.problems.has(g.seq[i]);
		const seqs = [...this.drawn.values()].map(row => +row.dataset.i).filter(mayBeSave).map(i => g.seq[i])
			.filter(seq => !g.saves.has(seq)).filter((seq, _, [first]) => seq < first + maxSaves);
		if (!seqs.length) return;
		this.fetching = true;
		const after = seqs[0] - 1, query = { kind: g.head.kind, id: g.head.id, after, n: seqs.at(-1) - after };
		const { saves } = await ask('saves', query, this.ended.signal).catch(() => ({ saves: {} })); // The rows keep their event names.
		for (const seq of seqs) g.saves.set(seq, saves[seq] ?? {});
		for (const row of this.drawn.values()) {
			const label = row.querySelector('.event'), i = +row.dataset.i;
			if (seqs.includes(this.game.seq[i])) label.textContent = label.title = this.name(i);
		}
		this.fetching = false;
		this.draw();
	}

	/**
	 * Returns the name of a move. A save is named by its reason, or else by what it changed.
	 * @param {number} i Its index in the game.
	 */
	name(i) {
		const g = this.game, event = g.events[g.event[i]], save = this.discreet ? undefined : g.saves.get(g.seq[i]);
		const what = save?.because || save?.changes;
		return g.problems.get(g.seq[i]) || (!what ? event : event === 'changed' ? what : event + ' ' + what);
	}

	/**
	 * Returns the element of a record.
	 * @param {number} r Its position in the list.
	 * @param {number} i Its index in the game.
	 */
	row(r, i) {
		const g = this.game, problem = g.problems.get(g.seq[i]), event = this.name(i), actor = problem ? '' : g.by(i);
		const outage = outageSummary(g.outages.get(g.seq[i]));
		return el('div', { class: problem ? 'row bad' : outage ? 'row interrupted' : 'row', 'data-i': i, style: { top: r * height + 'px' } },
			el('span', { class: 'n' }, number(g.seq[i])), el('i', { style: { background: problem ? 'var(--bad)' : colour(g.phase[i]) } }),
			el('span', { class: 'move' }, el('span', { class: 'event', title: event }, event), el('span', { class: 'actor', title: actor }, actor)),
			el('span', { class: 'n took', title: outage }, i && !problem ? '+' + span(Math.max(0, g.time[i] - g.time[i - 1]) / 1e6) : ''));
	}
}
