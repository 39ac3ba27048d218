// The actions dialog. It previews an action, asks for a reason, and then performs it.
import { el, put, number } from './dom.js';
import { ask, post } from './server.js';
import { changes, changeList } from './state.js';
import { unshown, failureOf } from './unshown.js';

const names = { snapshot: 'Snapshot', fork: 'Fork from here', revert: 'Take back to here', mark: 'Mark', rebuild: 'Rebuild' };

// arrow rewrites "a != b" as "a → b", unless one of the values also contains " != ".
const arrow = line => (line.split(' != ').length === 2 ? line.replace(' != ', ' → ') : line);

/**
 * Returns the paragraph with the warning of an action or its preview, if it has one.
 * @param {{warning?: string}} outcome
 */
const warning = outcome => outcome.warning && el('p', { class: 'problem' }, outcome.warning);

// act offers the actions for a move of a game, or a backup if no move is given. It calls then with
// the result once the dialog is closed. It calls go if the user picks another move instead.
export function act(move, then, go) {
	let action = move ? 'snapshot' : 'backup', asked = 0, head, done, busy = false;
	const newID = el('input', { name: 'new_id', value: move && `${move.id}-at-${move.at}`, autocomplete: 'off', spellcheck: false, oninput: () => preview() });
	const reason = el('input', { name: 'reason', required: true, autocomplete: 'off' });
	const forked = el('label', { class: 'field' }, 'Id of the new machine', newID), why = el('label', { class: 'field' }, 'Reason, which is stored', reason);
	const takeBack = el('input', { type: 'checkbox', name: 'take_back' }), oneSide = el('div', {}, el('label', {}, takeBack, 'Take back only this side'));
	const would = el('div', { class: 'would', role: 'status' }), failed = el('div', { role: 'alert' });
	const confirm = el('button', { name: 'confirm' }), close = el('button', { name: 'close', type: 'button', onclick: () => dialog.close() }, 'Cancel');
	const choices = el('div', { class: 'choices', role: 'radiogroup', 'aria-label': 'Action', hidden: !move }, Object.entries(names).map(([value, text]) =>
		el('label', {}, el('input', { type: 'radio', name: 'action', value, checked: value === action, onchange: () => { action = value; put(failed); preview(); } }), text)));
	const form = el('form', { onsubmit: submit }, choices, would, oneSide, forked, why, failed, el('div', { class: 'buttons' }, close, confirm));
	const dialog = el('dialog', { class: 'action', 'aria-labelledby': 'acting', oncancel: e => busy && e.preventDefault(), onclose: () => { dialog.remove(); if (done) then?.(done); } },
		el('h2', { id: 'acting' }, move ? [el('span', {}, move.id), el('small', {}, 'at move ' + number(move.at))] : 'Back up now'), form);

	const request = () => ({ action, ...move, at: ['fork', 'revert', 'mark'].includes(action) ? move.at : undefined, new_id: action === 'fork' ? newID.value : undefined });
	const problem = e => el('p', { class: 'problem' }, e.message);
	const lock = on => { busy = on; for (const e of form.elements) e.disabled = on; };

	async function preview() {
		const mine = ++asked;
		confirm.disabled = true;
		oneSide.hidden = true;
		takeBack.checked = false;
		forked.hidden = action !== 'fork';
		put(confirm, names[action] || 'Back up');
		put(would, el('p', { class: 'none' }, '…'));
		try {
			const a = await post({ ...request(), dry_run: true });
			const states = action === 'revert' && a.differences && (await Promise.all([a.head, move.at].map(at => ask('machine', { ...move, at, bytes: 'list' }))));
			if (mine !== asked) return;
			head = a.head;
			oneSide.hidden = !a.warning;
			put(would, el('p', {}, a.text), warning(a), states ? [el('h3', {}, 'What would change'), changeList(changes(states[0].state, states[1].state), 8)]
				: a.differences && [el('h3', {}, a.differences.length < 10 ? 'What would change' : 'The first changes'), el('ul', {}, a.differences.map(d => el('li', {}, arrow(d))))]);
			confirm.disabled = false;
		} catch (e) {
			const explanation = await explain(e);
			if (mine === asked) put(would, explanation);
		}
	}

	/**
	 * Returns the reason why a preview has failed, which may be that the move's state is unavailable.
	 * @param {Error} e
	 */
	async function explain(e) {
		const needsState = action === 'fork' || action === 'revert';
		const failure = needsState && (await ask('machine', move).then(() => null, failureOf));
		if (!failure?.why) return problem(e);
		return unshown({ why: failure.why, problem: e.message }, { point: move, go: seq => { dialog.close(); go(seq); } });
	}

	async function submit(e) {
		e.preventDefault();
		lock(true);
		put(failed);
		try {
			const a = await post({ ...request(), reason: reason.value, head, take_back: takeBack.checked || undefined });
			done = request();
			lock(false);
			put(would, el('p', { class: 'done' }, a.text), warning(a));
			for (const part of [choices, oneSide, forked, why, confirm]) part.remove();
			put(close, action === 'fork' ? 'Open it' : 'Close').focus();
		} catch (error) {
			lock(false);
			put(failed, problem(error));
			reason.focus();
			preview();
		}
	}

	document.body.append(dialog);
	preview();
	dialog.showModal();
}
