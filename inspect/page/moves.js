// The list of a game's records. Only the rows that can be seen are elements, so that it may have any length.
import { el, put, number, span, colour, soon } from './dom.js';

const height = 26;

export class Moves {
	constructor(seek, filter) {
		this.draw = soon(() => this.paint());
		this.events = el('select', { 'aria-label': 'Event', onchange: filter }, el('option', { value: '' }, 'All events'));
		this.actors = el('select', { 'aria-label': 'Actor', onchange: filter }, el('option', { value: '' }, 'All actors'));
		this.rows = el('div', { class: 'rows' });
		this.scroll = el('div', { class: 'scroll', tabIndex: 0, onscroll: () => this.draw() }, this.rows);
		this.element = el('section', { class: 'records', 'aria-label': 'Moves' }, el('div', { class: 'filters' }, this.events, this.actors), this.scroll);
		this.rows.addEventListener('click', e => { const r = e.target.closest('[data-i]'); if (r) seek(+r.dataset.i); });
		this.sizes = new ResizeObserver(() => this.draw());
		this.sizes.observe(this.scroll);
	}

	end() { this.sizes.disconnect(); }

	// filters returns what is chosen. A name may be empty, so it is in a list.
	filters() { return { event: this.events.value && [this.events.value.slice(1)], actor: this.actors.value && [this.actors.value.slice(1)] }; }

	// set shows the records that match, and the one at a place in the middle if it is out of sight.
	set(game, at) {
		for (const [select, names] of [[this.events, game.events], [this.actors, game.actors]]) {
			const there = new Set([...select.options].map(o => o.value));
			select.append(...names.filter(n => !there.has('=' + n)).map(n => el('option', { value: '=' + n }, n || 'nobody')));
			select.hidden = !!game.states;
		}
		this.reveal ||= at !== this.at || game !== this.game || !game.match !== !this.list;
		this.game = game; this.at = at;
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
		const last = Math.min(n, first + Math.ceil(seen / height) + 5), rows = [];
		for (let r = first; r < last; r++) {
			const i = this.list ? this.list[r] : r, problem = g.problems.get(g.seq[i]);
			rows.push(el('div', { class: (i === this.at ? 'row now' : 'row') + (problem ? ' bad' : ''), 'data-i': i, style: { top: r * height + 'px' } },
				el('span', { class: 'n' }, number(g.seq[i])), el('i', { style: { background: problem ? 'var(--bad)' : colour(g.phase[i]) } }),
				el('span', { class: 'event' }, problem || g.events[g.event[i]]), el('span', { class: 'actor' }, problem ? '' : g.actors[g.actor[i]]),
				el('span', { class: 'n took' }, i && !problem ? '+' + span(Math.max(0, g.time[i] - g.time[i - 1]) / 1e6) : '')));
		}
		put(this.rows, rows);
	}
}
