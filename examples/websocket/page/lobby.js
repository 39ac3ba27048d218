// This file lists the tables, and opens new ones.

/**
 * This type mirrors table.go.
 * @typedef {{ID: string, Phase: string, Names: string[], Free: number, Seconds: number,
 *   Yours: boolean}} Listing
 */

/** @param {string} id */
const $ = id => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} tag @param {string} textContent */
const text = (tag, textContent) => Object.assign(document.createElement(tag), { textContent });

/** @param {Listing} table */
function row({ ID, Phase, Names, Free, Seconds, Yours }) {
	const action = Phase === 'over' ? 'Result' : Yours ? 'Return' : Free ? 'Join' : 'Watch';
	const seats = Phase === 'open' ? `${Free || 'No'} free ${Free === 1 ? 'seat' : 'seats'}` : Phase === 'over' ? 'Finished' : 'In play';
	const link = Object.assign(document.createElement('a'), {
		id: `table-${ID}`, href: `/?table=${encodeURIComponent(ID)}`, className: action.toLowerCase(),
	});
	link.append(text('b', Names.join(', ') || 'Empty table'), text('small', `${seats} · ${Seconds} s per turn`), text('span', action));
	const item = document.createElement('li');
	item.append(link);
	return item;
}

let shown = '';

/** @param {string} json */
function show(json) {
	if (json === shown) return; // Redrawing would interrupt a screen reader.
	/** @type {Listing[]} */
	const all = JSON.parse(json);
	const tables = all.filter(t => t.Phase !== 'over'), finished = all.filter(t => t.Phase === 'over');
	const focused = document.querySelector('.tables :focus')?.id;
	$('tables').replaceChildren(...tables.sort((a, b) => Number(b.Yours) - Number(a.Yours)).map(row));
	$('empty').hidden = tables.length > 0;
	$('finished').replaceChildren(...finished.map(row));
	$('history').hidden = finished.length === 0;
	if (focused) $(focused)?.focus({ preventScroll: true });
	shown = json;
}

async function refresh() {
	try {
		if (document.hidden && shown) return;
		const response = await fetch('/tables', { signal: AbortSignal.timeout(15000) });
		if (response.ok) show(await response.text());
		$('offline').hidden = response.ok;
	} catch {
		$('offline').hidden = false;
	} finally {
		setTimeout(refresh, 2000);
	}
}

// The script sends the form, so that a refusal appears on this page.
const form = /** @type {HTMLFormElement} */ ($('new'));
let opening = false;
form.onsubmit = async event => {
	event.preventDefault();
	if (opening) return;
	opening = true;
	try {
		const response = await fetch(form.action, { method: 'POST', body: new FormData(form) });
		if (response.ok) location.assign(response.url);
		else $('problem').textContent = response.status < 500 ? await response.text() : 'no table can be opened now; try again';
	} catch {
		$('problem').textContent = 'the server cannot be reached; try again';
	}
	opening = false;
};

if (new URLSearchParams(location.search).get('table')) {
	$('back').hidden = false;
} else {
	$('lobby').hidden = false;
	refresh();
}
