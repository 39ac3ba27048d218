// This file shows the rematch, the replay and the leaderboard, if the server has them. It knows no
// game's rules.

/** @param {string} id */
const $ = id => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} tag @param {string} textContent */
const text = (tag, textContent) => Object.assign(document.createElement(tag), { textContent });

const id = encodeURIComponent(new URLSearchParams(location.search).get('table') ?? '');
const slider = /** @type {HTMLInputElement} */ ($('frame'));

/**
 * Requests a path repeatedly until signal is aborted, and passes each new answer to show. It gives
 * up if the server lacks the path.
 * @param {string} method @param {string} path @param {number} milliseconds
 * @param {(body: string) => void} show @param {AbortSignal} [signal]
 */
async function poll(method, path, milliseconds, show, signal) {
	for (let shown; !signal?.aborted;) {
		let pause = 2000;
		if (!document.hidden || shown === undefined) {
			const response = await fetch(path, { method, signal: AbortSignal.timeout(15000) }).catch(() => undefined);
			const body = await response?.text().catch(() => undefined);
			if (response?.status === 404 || signal?.aborted) return;
			if (response?.ok && body !== undefined) {
				if (body !== shown) show(shown = body);
				pause = milliseconds;
			}
		}
		if (pause === Infinity) return;
		await new Promise(resolve => { setTimeout(resolve, pause); });
	}
}

/**
 * Returns the server's answer to a click, or shows why there is none.
 * @param {string} method @param {string} path
 */
async function ask(method, path) {
	$('problem').textContent = '';
	try {
		const response = await fetch(path, { method });
		if (response.ok) return await response.json();
		$('problem').textContent = response.status < 500 ? await response.text() : 'the server cannot do this now; try again';
	} catch {
		$('problem').textContent = 'the server cannot be reached; try again';
	}
	return undefined;
}

/** @param {string} json */
function showLeaders(json) {
	/** @type {{Name: string, Wins: number, You: boolean}[]} */
	const leaders = JSON.parse(json);
	$('leaders').replaceChildren(...leaders.map(({ Name, Wins, You }) => {
		const item = Object.assign(document.createElement('li'), { className: You ? 'next' : '' });
		item.append(text('b', Name + (You ? ' (you)' : '')), text('span', `${Wins} ${Wins === 1 ? 'win' : 'wins'}`));
		return item;
	}));
	$('leaderboard').hidden = leaders.length === 0;
}

/** @param {string} json */
function showRematch(json) {
	/** @type {{ID: string, Names: string[], MayJoin: boolean}} */
	const { ID, Names, MayJoin } = JSON.parse(json);
	$('challenge').textContent = ID ? `At the rematch: ${Names.join(', ')}` : '';
	$('rematch').hidden = !ID && !MayJoin;
	$('rematch').textContent = !ID ? 'Rematch' : MayJoin ? 'Join the rematch' : 'Go to the rematch';
	$('rematch').onclick = async () => {
		const next = MayJoin ? await ask('POST', `/tables/${id}/rematch`) : { ID };
		if (next) location.assign(`/?table=${encodeURIComponent(next.ID)}`);
	};
}

/**
 * Wraps the function that draws a view. The result also offers the features once the game is over.
 * A replay calls show with earlier views, in any order, while the style sheet hides the controls.
 * @template {{Phase: string}} View
 * @param {(view: View) => void} show
 * @returns {(view: View) => void}
 */
export function withFeatures(show) {
	/** @type {View} */
	let live;
	/** @type {View[]} */
	let frames = [];
	/** @type {AbortController | undefined} */
	let offers;

	function draw() {
		$('replaying').hidden = frames.length === 0;
		document.body.classList.toggle('replaying', frames.length > 0);
		$('step').textContent = `${slider.value} of ${frames.length}`;
		show(frames[slider.valueAsNumber - 1] ?? live);
	}
	slider.oninput = draw;
	$('earlier').onclick = () => { slider.stepDown(); draw(); };
	$('later').onclick = () => { slider.stepUp(); draw(); };
	$('leave').onclick = () => { frames = []; draw(); $('replay').focus(); };
	$('replay').onclick = async () => {
		const answer = await ask('GET', `/tables/${id}/replay`);
		if (!answer || !offers) return;
		frames = answer;
		Object.assign(slider, { max: frames.length, value: 1 });
		draw();
		slider.focus();
	};

	return view => {
		live = view;
		if (view.Phase !== 'over') { // An operator can reopen a finished game.
			offers?.abort();
			offers = undefined;
			frames = [];
			$('leaderboard').hidden = true;
		} else if (!offers) {
			const { signal } = offers = new AbortController();
			poll('GET', `/tables/${id}/rematch`, 2000, showRematch, signal);
			poll('HEAD', `/tables/${id}/replay`, Infinity, () => { $('replay').hidden = false; }, signal);
			poll('GET', `/leaderboard?table=${id}`, Infinity, showLeaders, signal);
		}
		$('after').hidden = !offers;
		draw();
	};
}

if (!id) poll('GET', '/leaderboard', 10000, showLeaders);
