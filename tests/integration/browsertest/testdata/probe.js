// Helpers that the tests call in a page. This script runs before the page's own.
window.probe = {
	all: selector => [...document.querySelectorAll(selector)].filter(e => e.checkVisibility()),
	text: e => (e.matches('input') ? e.value : e.innerText ?? e.textContent).replace(/\s+/g, ' ').trim(),
	texts: selector => probe.all(selector).map(probe.text),
	named: (e, text) => probe.text(e).includes(text) || !!e.ariaLabel?.includes(text),
	find: (selector, text) => probe.all(selector).find(e => probe.named(e, text)),

	// aim returns the middle of an element that can be clicked: it is enabled, and nothing covers it.
	aim(selector, text) {
		const e = probe.find(selector, text);
		if (!e || e.disabled) return null;
		e.scrollIntoView({ block: 'nearest', inline: 'nearest' });
		const box = e.getClientRects()[0], x = box.x + box.width / 2, y = box.y + box.height / 2;
		if (!e.contains(document.elementFromPoint(x, y))) return null;
		probe.target = e;
		return [x, y];
	},

	// overlaps lists the elements matching a selector that overlap each other.
	overlaps(selector) {
		const all = probe.all(selector).map(e => Object.assign(e.getBoundingClientRect(), { name: e.ariaLabel ?? probe.text(e) }));
		return all.flatMap((a, i) => all.slice(0, i).filter(b => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom).map(b => a.name + ' on ' + b.name));
	},

	// settled waits until the page is drawn and all transitions have finished.
	async settled() {
		for (let i = 0; i < 2; i++) await new Promise(requestAnimationFrame);
		for (const a of document.getAnimations()) if (a instanceof CSSTransition) a.finish();
		return true;
	},

	async violations() {
		const { violations } = await axe.run({ resultTypes: ['violations'], preload: false });
		return violations.flatMap(v => v.nodes.slice(0, 3).map(n => `${v.id}: ${n.target}: ${n.failureSummary}`));
	},
};

// A live page may move or replace an element between aim and click. Such a click does nothing, and the test aims again.
addEventListener('click', e => {
	if (!probe.target) return;
	if (probe.target.contains(e.target)) probe.target = null;
	else { e.preventDefault(); e.stopImmediatePropagation(); }
}, true);
