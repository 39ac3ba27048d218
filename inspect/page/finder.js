// Searches a game's moves by the values of fields.
import { el, put, number, count } from './dom.js';
import { Mistakes } from './mistakes.js';
import { ask } from './server.js';

// whereField returns the search input, with examples below it. send is called on Enter, and when
// the input is cleared.
export function whereField(value, label, send) {
	let text = value || '';
	const submit = () => { text = input.value.trim(); element.classList.toggle('sent', !!text); send(); };
	const input = el('input', { type: 'search', name: 'where', value: text, placeholder: label, 'aria-label': label, 'aria-describedby': 'hint', autocomplete: 'off', spellcheck: false,
		oninput: () => (input.value ? element.classList.remove('sent') : submit()),
		onkeydown: e => { if (e.key === 'Enter') submit(); else if (e.key === 'Escape') e.preventDefault(); } }); // Escape leaves the input, and must not clear it.
	const hint = el('dl', { class: 'hint', id: 'hint' }), element = el('div', { class: 'where' }, input, hint);
	const explain = (field, ...more) => put(hint, [[field + '=3', 'a field has the value; also != < > <= >='], ...more, ['Name~"bot 1"', 'a field contains the text'], ['Enter', 'searches']]
		.map(([example, what]) => [el('dt', {}, example), el('dd', {}, what)]));
	explain('Round');
	return { element, input, explain, text: () => text, clear() { input.value = ''; submit(); } };
}

// Finder searches a game incrementally. runs holds the first and last record of each run of
// matching moves, and is null if there is no search.
export class Finder {
	runs = null;

	/**
	 * @param {Record<string, string>} query the parameters of the page's URL
	 * @param {import('./moves.js').Moves} moves the list whose filters also apply
	 * @param {(seq: number) => void} go shows a move
	 * @param {() => void} changed is called when the results change
	 */
	constructor({ kind, id, where }, moves, go, changed) {
		Object.assign(this, { kind, id, moves, go, changed });
		this.field = whereField(where, 'Find moves', () => this.start(true));
		this.input = this.field.input;
		this.said = el('span', { role: 'status' });
		this.ends = [el('button', { name: 'first', hidden: true, onclick: () => go(this.runs[0][0]) }, 'First'), el('button', { name: 'last', hidden: true, onclick: () => go(this.runs.at(-1)[1]) }, 'Last')];
		this.element = el('div', { class: 'finder', role: 'search' }, this.field.element, el('div', { class: 'found' }, this.said, this.ends));
	}

	get where() { return this.field.text(); }

	end() { this.asking?.abort(); this.asking = null; }

	// suggest derives the examples from the fields of a state.
	suggest(state) {
		if (!state || this.suggested) return;
		this.suggested = true;
		const numbers = Object.keys(state).filter(k => typeof state[k] === 'number' && /^\w+$/.test(k)), first = numbers[0] || 'Round', other = numbers.slice(1).at(-1) || 'Score';
		this.input.placeholder = `Find moves, such as ${first}=3`;
		this.field.explain(first, [other, 'the move changed a field, at any depth'], [`${first}=3 ${other}`, 'both']);
	}

	// start begins a search. If jump is set, it shows the first match.
	start(jump) {
		this.end();
		const query = { where: this.where, ...this.moves.filters() };
		Object.assign(this, { query, jump, runs: Object.values(query).some(Boolean) ? [] : null, to: 0, unread: 0, mistakes: new Mistakes(this.where) });
		this.say(this.runs && 'Searching …');
		this.more();
	}

	// more searches the moves that have not been searched yet.
	async more() {
		this.wanted = true;
		if (!this.runs || this.asking) return;
		const { signal } = (this.asking = new AbortController());
		try {
			while (this.wanted) {
				this.wanted = false;
				this.take(await ask('find', { kind: this.kind, id: this.id, ...this.query, after: this.to }, signal));
			}
		} catch (e) {
			if (signal.aborted) return;
			this.runs = null;
			this.say(el('span', { class: 'bad' }, e.message.replace(/^where: /, '')));
		}
		this.asking = null;
	}

	take(part) {
		this.runs = this.runs.concat(part.runs);
		this.to = part.to;
		this.unread += part.unread;
		this.mistakes.add(part);
		this.wanted ||= part.more;
		const n = this.runs.reduce((n, [from, to]) => n + to - from + 1, 0);
		this.say(part.more ? `${count(n, 'move')} up to ${number(this.to)} …` : n ? count(n, 'move') : this.noMatch(), this.unread > 0 && ` (${number(this.unread)} cannot be searched)`);
		if (n && this.jump) { this.jump = false; this.go(this.runs[0][0]); }
	}

	// noMatch explains why nothing was found. If the search is a player's name, it offers their moves.
	noMatch() {
		const actor = this.moves.actorNamed(this.where);
		if (!actor) return this.mistakes.advice || 'No move matches.';
		return el('button', { onclick: () => { actor.selected = true; this.field.clear(); } }, `Show the moves of “${actor.text}”`);
	}

	say(...what) {
		put(this.said, what);
		for (const b of this.ends) b.hidden = !this.runs?.length;
		this.changed();
	}

	// runAt returns the index of the first run that does not end before a record.
	runAt(seq) {
		let low = 0, high = this.runs.length;
		while (low < high) { const mid = (low + high) >> 1; this.runs[mid][1] < seq ? (low = mid + 1) : (high = mid); }
		return low;
	}

	// mark flags the records of a game that match.
	mark(game) { game.match = this.runs && game.seq.map(seq => this.runs[this.runAt(seq)]?.[0] <= seq); }

	// step returns the record that is n matches away from seq, stopping at the first or last match.
	step(seq, n) {
		for (const d = Math.sign(n); n; n -= d) {
			const i = this.runAt(seq + d), run = this.runs[i];
			seq = run?.[0] <= seq + d ? seq + d : (d > 0 ? run?.[0] : this.runs[i - 1]?.[1]) ?? seq;
		}
		return seq;
	}
}
