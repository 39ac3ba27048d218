// DOM helpers. All text becomes text nodes, so a name can never be interpreted as markup.

const svg = new Set(['svg', 'path']);

// el creates an element. Properties that start with "on" are listeners, styles are set one by one,
// and false values are omitted.
export function el(name, properties, ...children) {
	const e = svg.has(name) ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
	for (const [key, value] of Object.entries(properties || {})) {
		if (value === undefined || value === null || value === false) continue;
		if (key.startsWith('on')) e.addEventListener(key.slice(2), value);
		else if (key === 'style') for (const [k, v] of Object.entries(value)) e.style.setProperty(k, v);
		else e.setAttribute(key, value === true ? '' : value);
	}
	put(e, ...children);
	return e;
}

// put replaces the children of an element.
export function put(e, ...children) {
	e.replaceChildren(...children.flat(9).filter(c => c !== undefined && c !== null && c !== false));
	return e;
}

export const at = id => document.getElementById(id);

export const count = (n, one, many = one + 's') => n + ' ' + (n === 1 ? one : many);
