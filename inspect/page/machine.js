// The view of one game: its timeline, the state after any move, what that move changed, and its
// event.
import { el, put, number, count, span, clock, date, dot, colour, eventName, isNewGame, throttled } from './dom.js';
import { ask, address, isAway, listen, recordAt } from './server.js';
import { Timeline } from './timeline.js';
import { Game } from './game.js';
import { Moves } from './moves.js';
import { Finder } from './finder.js';
import { act } from './actions.js';
import { isKept, plain, useFields } from './path.js';
import { Picture } from './picture.js';
import { playback } from './playback.js';
import { byline, deadlineNote, outageNotes } from './timers.js';
import { report } from './quarantine.js';
import { unshown, failureOf } from './unshown.js';
import { state, reveal, changes, changeList, text, unknown } from './state.js';

const speeds = [1, 2, 5, 10, 30, 60]; // moves per second
const mostHeld = 20000; // records kept while following a game; beyond that, only its latest part is reloaded
const maxBatch = 40, batchBytes = 200e3; // limits of one request for states
const paths = { first: 'M4 3v10M13 3 7 8l6 5z', back: 'M11 3 5 8l6 5z', play: 'M5 3l8 5-8 5z', stop: 'M5 3v10M11 3v10', next: 'M5 3l6 5-6 5z', last: 'M12 3v10M3 3l6 5-6 5z' };
const icon = name => el('svg', { viewBox: '0 0 16 16', width: 16, height: 16, 'aria-hidden': 'true' }, el('path', { d: paths[name] }));

export function machine(main, query, { name, about, visit }) {
	const { kind, id } = query;
	let game, reading, at = -1, base = 0, as = query.as || '', follow = !query.at, speed = 5, unlisten, ended = false, asked = 0, drawn = -99;
	let stopPlaying; // set during a playback
	let states = new Map(); // by seq
	let batch = 2; // how many states to request together, which depends on their size

	const title = el('div', { class: 'title' });
	const play = el('button', { class: 'play', title: 'Play (Space)', 'aria-label': 'Play', onclick: () => toggle() }, icon('play'));
	const move = el('input', { type: 'number', min: 0, 'aria-label': 'Move', onchange: () => goTyped(Math.floor(+move.value)) });
	const of = el('span', { class: 'of' }), compared = el('button', { onclick: () => compare() }, 'Compare from here');
	const pace = el('select', { 'aria-label': 'Speed', onchange: () => { speed = +pace.value; if (stopPlaying) { toggle(); toggle(); } } }, speeds.map(s => el('option', { value: s, selected: s === speed }, s + ' / s')));
	const live = el('button', { class: 'live', onclick: () => (follow ? halt() : newest()) }, el('i', {}), 'Follow');
	const timeline = new Timeline(i => seek(i)), records = new Moves(query, i => seek(i), () => finder.start());
	const finder = new Finder(query, records, go, () => { if (game) { finder.mark(game); show(); } });
	const outline = el('input', { type: 'range', class: 'outline', oninput: () => go(+outline.value) }), whole = el('label', { class: 'whole', hidden: true }, 'All', el('span', { class: 'unseen' }, ' moves'), outline);
	const viewer = el('select', { name: 'as', 'aria-label': 'Seen by', hidden: true, onchange: () => { as = viewer.value; states = new Map(); load(); show(); } }, el('option', { value: '' }, 'Whole state'));
	const actions = el('button', { name: 'actions', hidden: true, title: 'Snapshot, fork, take back, mark, rebuild (A)', onclick: () => offer() }, 'Actions …');
	const trouble = el('section', { class: 'quarantine', hidden: true });
	const absent = el('div', { class: 'absent' }); // explains the requested moves that the timeline lacks
	const tree = el('div', { class: 'tree', tabIndex: 0 }), treeTitle = el('h2', {}), event = el('section', { class: 'event', tabIndex: 0, 'aria-label': 'Record' });
	const picture = new Picture();
	const step = (name, title, fn) => el('button', { title, 'aria-label': title, onclick: fn }, icon(name));

	name(id);
	put(main, title, trouble, absent, whole, timeline.element,
		el('div', { class: 'controls' },
			step('first', 'First move (Home)', () => go(0)), step('back', 'Back (←)', () => by(-1)), play, step('next', 'On (→)', () => by(1)), step('last', 'Newest move (End)', () => newest()),
			el('label', {}, el('span', {}, 'Move'), move), of, pace, finder.element, el('span', { class: 'compared' }, compared), live, actions),
		el('div', { class: 'panes' }, records.element, el('section', { class: 'state', 'aria-label': 'State' }, el('div', { class: 'over' }, treeTitle, viewer), picture.element, tree), event));
	about.then(o => { actions.hidden = !o.actions; });
	offerViews(as ? [as] : []);

	// read loads the part of the history around a record, or the latest part, and follows the game
	// from there. It returns false if a different part has been requested in the meantime.
	async function read(around) {
		reading?.abort();
		unlisten?.();
		const { signal } = (reading = new AbortController());
		try {
			const t = await ask('timeline', { kind, id, around }, signal);
			game = new Game(t);
			useFields(t.fields);
			at = -1;
			reading = null;
			describe(t);
		} catch (e) {
			if (!signal.aborted) fail(e);
			return false;
		}
		unlisten = listen(() => address('follow', { kind, id, after: game.head.seq, created: game.head.created }), { records: take, reset: () => again(follow ? undefined : game.seq[at]) }, 100);
		return true;
	}

	/**
	 * Replaces the view with the reason why it cannot be shown.
	 * @param {Error} e
	 * @param {import('./unshown.js').Offer} [offer]
	 */
	function fail(e, offer) { if (!ended) put(main, el('h1', {}, id || 'No machine'), unshown(failureOf(e), offer)); }

	/**
	 * Returns the seq that a parameter of the URL refers to. If there is no state at that time, it
	 * explains why, and throws.
	 * @param {'at' | 'from'} parameter
	 */
	async function resolve(parameter) {
		try {
			return await recordAt(kind, id, query[parameter]);
		} catch (e) {
			const verb = parameter === 'from' ? 'Compare with' : 'Show';
			fail(e, { point: { kind, id, at: query[parameter], as }, verb, go: seq => visit(address('machine', { ...query, [parameter]: seq })) });
			throw e;
		}
	}

	/**
	 * Explains why the page shows another move than the requested one, if the timeline lacks that.
	 * @param {number | undefined} seq
	 * @param {{go: (seq: number) => void, shown: number, verb?: string}} offer
	 */
	async function explainAbsent(seq, offer) {
		const lacks = seq > game.head.seq || (seq > 0 && game.has(seq) && game.placeOf(seq) < 0);
		if (!lacks) return;
		const position = at;
		const state = await get(seq, 1);
		states.delete(seq); // The game may still reach that move.
		if (position !== at) return;
		const failure = state.why ? state : { why: 'The timeline does not contain this move.', problem: '' };
		absent.append(unshown(failure, { point: { kind, id, at: seq, as }, ...offer }, 'Move ' + number(seq)));
	}

	/**
	 * Shows a move that the user has typed.
	 * @param {number} seq
	 */
	async function goTyped(seq) {
		await go(seq);
		if (at >= 0) explainAbsent(seq, { go, shown: game.seq[at] });
	}

	// take adds records that the server has sent.
	function take(t) {
		if (t.after === game.to && game.seq.length < mostHeld) game.add(t);
		else game.head = t.head;
		if (t.events.includes('(rebuilt)')) { again(follow ? undefined : game.seq[at]); return; } // A rebuild changes earlier states.
		if (!trouble.hidden) diagnose();
		describe(t);
		finder.more();
		follow ? newest() : show();
	}

	// again discards the cached data of the game, and then shows a record or follows the latest
	// one.
	async function again(seq) {
		states = new Map();
		if (!(await read(seq))) return;
		diagnose();
		if (!game.seq.length) { put(tree, el('p', { class: 'none' }, 'This machine keeps neither records nor snapshots.')); return; }
		seek(game.placeOf(seq ?? Infinity, true), seq === undefined);
		finder.start();
	}

	function diagnose() {
		ask('quarantine', { kind, id }).then(d => { trouble.hidden = !d.cause; put(trouble, d.cause && report(d, go)); }, () => {}); // listen reports an unreachable server
	}

	function offer() {
		if (actions.hidden || !game?.seq.length) return;
		if (stopPlaying) toggle();
		halt();
		const seq = game.seq[at];
		act({ kind, id, at: seq }, a => (a.action === 'fork' ? visit(address('machine', { kind, id: a.new_id })) : again(a.action === 'mark' ? seq : undefined)), go);
	}

	// offerViews adds players whose views can be chosen.
	function offerViews(names) {
		for (const value of names) if (![...viewer.options].some(o => o.value === value)) viewer.append(el('option', { value, selected: value === as }, 'As seen by ' + value));
		viewer.hidden = viewer.options.length < 2;
	}

	function describe(t) {
		const h = game.head;
		put(title, el('h1', {}, id), t.problem && el('span', { class: 'bad', title: t.problem }, 'corrupt: later moves may be missing'), h.deleted ? el('span', {}, 'deleted') : h.phase && el('span', { class: 'phase' }, dot(game.phases.indexOf(h.phase)), h.phase),
			el('span', {}, count(h.seq, 'move')), el('span', {}, date(h.created), ', ', clock(h.created), el('small', {}, ' for ', span((new Date(h.updated) - new Date(h.created)) / 1000))),
			el('span', { class: 'legend' }, game.phases.slice(0, 9).map((p, i) => p && el('span', {}, dot(i), p)),
				game.timeouts.size > 0 && el('span', {}, el('i', { class: 'dot ring' }), 'timer'), game.outages.size > 0 && el('span', {}, el('i', { class: 'dot down' }), 'outage')));
		of.textContent = 'of ' + number(h.seq);
		whole.hidden = game.has(0) && game.has(Infinity);
		Object.assign(outline, { min: game.base + 1, max: h.seq });
		const width = (100 * (game.outlined - game.base)) / (h.seq - game.base) / game.outline.length;
		outline.style.setProperty('--phases', `linear-gradient(to right, ${game.outline.map((p, i) => `${colour(p)} 0 ${(i + 1) * width}%, `).join('')}var(--line) 0 100%)`);
		finder.mark(game);
	}

	// go shows any record, loading it if necessary. seek shows an index in the part that is loaded.
	async function go(seq, following = false) {
		if (game && ((game.has(seq) && !reading) || (await read(Math.max(0, Math.min(seq, game.head.seq)))))) seek(game.placeOf(following ? Infinity : seq, true), following);
	}

	function seek(i, following = false) {
		if (!game?.seq.length) return;
		i = Math.max(0, Math.min(game.seq.length - 1, i));
		follow = following;
		put(absent);
		if (i !== at) { at = i; load(); }
		show();
	}

	// by advances n moves, or n matches during a search. It reports whether there was a move to go
	// to.
	function by(n) {
		if (reading || !game) return true;
		const now = game.seq[at], beyond = n > 0 ? Math.min(game.head.seq, game.to + at + n - game.seq.length + 1) : Math.max(game.base + 1, now + n);
		const seq = finder.runs ? finder.step(now, n) : game.seq[at + n] ?? (game.states ? game.seq.at(n > 0 ? -1 : 0) : beyond), on = !game.has(seq) || game.placeOf(seq, true) !== at;
		go(seq);
		return on;
	}

	function newest() { go(Infinity, true); }
	function halt() { follow = false; show(); }

	function toggle() {
		if (stopPlaying) { stopPlaying(); stopPlaying = undefined; } else {
			if (game.seq[at] >= game.head.seq) go(0);
			stopPlaying = playback(speed, () => asked > 0 || !!reading, isAway, n => { if (!by(n)) toggle(); });
		}
		put(play, icon(stopPlaying ? 'stop' : 'play'));
		play.ariaLabel = stopPlaying ? 'Stop' : 'Play';
		play.title = play.ariaLabel + ' (Space)';
	}

	function compare() { pin(base ? 0 : game.seq[at]); }
	function pin(seq) { base = seq; put(absent); load(); show(); }

	// get returns the state after a record. That state does not change, so it is requested only
	// once, together with the states that follow: the server rebuilds many consecutive states about
	// as fast as one. The server cuts a response short if it grows too large.
	async function get(seq, n) { return (await row(seq, n)) || (await row(seq, 1)) || { seq, problem: 'the server returned no state for this move', why: 'This state is not stored.' }; }

	function row(seq, n) {
		if (!states.has(seq)) {
			n = Math.max(1, Math.min(n, game.head.seq - seq + 1));
			const answer = ask('states', { kind, id, at: seq, n, as, bytes: 'list', picture: 1 }).then(measure, error => [{ seq, ...failureOf(error) }]);
			for (let s = seq; s < seq + n && !states.has(s); s++) {
				states.set(s, answer.then(list => list.find(x => x.seq === s) || void states.delete(s)));
				if (states.size > 25 * batch) states.delete(states.keys().next().value);
			}
		}
		return states.get(seq);
	}

	/**
	 * Sets the batch size from a response, and returns its states. Large states are requested one
	 * at a time, so that a step never waits for states that it does not show.
	 * @param {{states: object[]}} response
	 */
	function measure(response) {
		const last = response.states.at(-1);
		if (last?.state) batch = Math.max(1, Math.min(maxBatch, Math.floor(batchBytes / JSON.stringify(last).length)));
		return response.states;
	}

	/**
	 * Requests the states that further steps of the same size will need.
	 * @param {number} step Negative when going back.
	 */
	function prefetch(step) {
		for (const ahead of [step, 2 * step, Math.sign(step) * Math.ceil(batch / 3)]) {
			for (const seq of [game.seq[at + ahead - 1], game.seq[at + ahead]]) {
				if (seq !== undefined && !states.has(seq)) row(step > 0 ? seq : Math.max(0, seq - batch + 1), batch);
			}
		}
	}

	// load draws the state at the current position. If the position changes while it waits for the
	// server, it skips to the latest one.
	async function load() {
		if (asked++) return;
		for (let n = 0; n !== asked && !ended;) {
			n = asked;
			const seq = game.seq[at], before = base || (game.states ? game.seq[at - 1] ?? 0 : seq - 1), step = seq - drawn;
			const stepping = step !== 0 && Math.abs(step) <= 10, many = stepping ? batch : Math.min(2, batch);
			if (stepping && step < 0 && !states.has(seq - 1)) row(Math.max(0, seq - many), many);
			const [old, now] = await Promise.all([get(before, base ? 1 : many), get(seq, many)]);
			if (now.record?.origin === 'timeout') now.deadline ??= await ask('deadline', { kind, id, at: seq }).catch(e => ({ unknown: e.message }));
			if (ended) return;
			drawn = seq;
			draw(now, old, before);
			if (now.problem || now.behind || old.behind) states = new Map(); // The next request may get a better result.
			else if (stepping && n === asked) prefetch(step);
		}
		asked = 0;
	}

	function draw(now, old, before) {
		const scroll = tree.scrollTop;
		const starts = !base && isNewGame(now.record), is = plain(now.state);
		const was = starts || old.problem || now.problem || old.behind || now.behind || before === now.seq ? unknown : plain(old.state) || {};
		put(treeTitle, 'State after move ' + number(now.seq - (now.behind || 0)), now.behind && el('small', {}, 'the latest stored state: later ones require the Go types of the game'),
			base > 0 && el('small', {}, 'compared with move ' + number(before)));
		picture.show(now);
		put(tree, now.problem ? unshown(now, { point: { kind, id, at: now.seq, as }, go }) : state(is || {}, was));
		tree.scrollTop = scroll;
		reveal(tree);
		offerViews(now.viewers || []);
		if (!as) finder.suggest(now.state);
		const r = now.record, list = was === unknown ? [] : changes(was, is);
		const isListed = isKept(now.state) && (starts || was !== unknown); // The patch would only repeat the list.
		const who = r && byline(game.nameOf(r.actor), r.origin === 'timeout');
		put(event,
			r && el('h2', {}, eventName(r), who && el('small', {}, who)),
			r?.because && el('p', { class: 'because' }, text(r.because)),
			now.deadline && deadlineNote(now.deadline), outageNotes(game.outages.get(now.seq)),
			r?.data && Object.keys(r.data).length > 0 && r.event[0] !== '_' && !isListed && el('div', { class: 'data', tabIndex: 0 }, state(r.data, unknown, 'event')),
			game.marks.filter(m => m.marked === now.seq || m.seq === now.seq).map(m => el('p', { class: 'problem' }, 'Marked' + (m.seq === now.seq ? ' move ' + number(m.marked) : '') + ': ' + m.error)),
			game.reasons[now.seq] && el('p', { class: 'note' }, 'Snapshot: ' + game.reasons[now.seq]),
			!now.problem && el('h3', {}, base > 0 ? 'Different from move ' + number(before) : 'What it changed'),
			list.length ? changeList(list, 60)
				: !now.problem && noChanges(starts, was !== unknown, old, before),
			r && el('dl', { class: 'meta' }, meta(r, now.state?.$keep)));
	}

	/**
	 * Says why no changes are listed.
	 * @param {boolean} starts whether the move starts a new game
	 * @param {boolean} compared whether the two states were compared
	 * @param {import('./unshown.js').Failure} old the state to compare with, as the server sent it
	 * @param {number} before its seq
	 */
	function noChanges(starts, compared, old, before) {
		const note = sentence => el('p', { class: 'none' }, sentence);
		if (starts) return note('A new game starts here. Earlier moves belong to another game with this ID.');
		if (compared) return note('Nothing.');
		if (!old.why || before === 0) return note('The previous state is not stored.');
		const offer = base > 0 ? { point: { kind, id, at: before, as }, verb: 'Compare with', go: pin, shown: game.seq[at] } : undefined;
		return unshown(old, offer, 'Cannot compare with move ' + number(before));
	}

	function meta(r, kept) {
		const t = new Date(r.time);
		return [['Time', clock(t, true), date(t)], ['After', r.took_us > 0 && '+' + span(r.took_us / 1e6)], ['Phase', r.from === r.to ? r.to : (r.from || '–') + ' → ' + r.to], ['Actor', game.nameOf(r.actor) !== r.actor && r.actor], ['Origin', r.origin], ['Tags', r.tags?.join(', ')], ['Labels', kept?.labels], ['Deadline', kept?.deadline],
			['Cause', r.cause], ['Correlation', r.correlation], ['Key', r.key], ['Revision', r.revision_name || r.revision], ['Position', number(r.pos)], ['Version', r.version]]
			.filter(([, v]) => v).map(([name, v, more]) => [el('dt', {}, name), el('dd', {}, text(v), more && el('small', {}, more))]);
	}

	// Safari allows 100 changes of the URL in ten seconds.
	const updateAddress = throttled(() => {
		if (!ended && at >= 0) history.replaceState(null, '', address('machine', { kind, id, at: follow ? '' : game.seq[at], from: base || '', where: finder.where, ...records.filters(), as }));
	}, 125);

	function show() {
		if (at < 0) return;
		timeline.set(game, at, base ? game.placeOf(base) : -1);
		if (!reading) outline.value = game.seq[at];
		records.set(game, at, !!as);
		if (document.activeElement !== move) move.value = game.seq[at];
		live.setAttribute('aria-pressed', follow);
		put(compared, base ? ['Compared with ' + number(base), el('span', {}, '×')] : 'Compare from here');
		Object.assign(compared, { className: base ? 'on' : '', title: base ? 'Compare with the previous move again (C)' : 'Then go to another move (C)' });
		updateAddress();
	}

	Promise.all([resolve('at'), resolve('from')]).then(async moments => {
		if (ended) return;
		const [to, from] = moments.map(seq => (seq === undefined || seq === '' ? undefined : +seq));
		await again(to);
		if (!game?.seq.length || ended) return;
		if (from !== undefined) pin(game.has(from) ? game.seq[game.placeOf(from, true)] : Math.min(from, game.head.seq));
		explainAbsent(to, { go, shown: game.seq[at] });
		explainAbsent(from, { go: pin, shown: base, verb: 'Compare with' });
	}, () => {}); // resolve has shown the error

	return {
		end() { ended = true; reading?.abort(); finder.end(); unlisten?.(); stopPlaying?.(); timeline.end(); records.end(); },
		back() { if (at >= 0) { states = new Map(); load(); diagnose(); } }, // The server may be running different code now.
		download: () => address('download', { kind, id, at: game?.seq[at] }),
		key(e) {
			if (!game?.seq.length) return false;
			const keys = {
				ArrowLeft: () => by(e.shiftKey ? -10 : -1), ArrowRight: () => by(e.shiftKey ? 10 : 1), Home: () => go(0), End: newest, ' ': toggle, c: compare, a: offer,
				'+': () => timeline.scale(1), '=': () => timeline.scale(1), '-': () => timeline.scale(-1), '/': () => finder.input.focus(),
			};
			if (!keys[e.key] || (e.key === ' ' && e.target.matches?.('button, summary, a'))) return false;
			keys[e.key]();
			return true;
		},
	};
}
