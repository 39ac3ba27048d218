// A small plot of the last few minutes, drawn as SVG.
import { el, put } from './dom.js';

const least = 30, most = 180; // seconds

// plot returns an element and a function that draws lines in it. Each line is a list of values, one
// per second, with the latest last. If low is set, the scale is logarithmic and starts there, so
// that a peak does not hide the typical values.
export function plot(label, low) {
	const w = 600, h = 88;
	const lines = [0, 1].map(i => el('path', { class: 'line line' + i }));
	const area = el('path', { class: 'area' });
	const top = el('span', { class: 'top' }), bottom = el('span', { class: 'bottom' });
	const svg = el('svg', { viewBox: `0 0 ${w} ${h}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
		el('line', { x1: 0, x2: w, y1: h - 0.5, y2: h - 0.5, class: 'base' }), area, lines);
	return {
		element: el('div', { class: 'plot' }, svg, top, bottom),
		draw(series, write) {
			const high = ceiling(Math.max(...series.flat(), low ? low * 10 : 1e-9)), seconds = Math.max(least, Math.min(most, series[0].length));
			series.forEach((values, i) => {
				const points = values.slice(-seconds).map((v, n, all) => [(w * (seconds - all.length + n)) / (seconds - 1), h - 1 - (h - 6) * (low ? Math.max(0, Math.log(v / low) / Math.log(high / low)) : v / high)]);
				if (points.length < 2) return;
				const d = 'M' + points.map(p => p[0].toFixed(1) + ' ' + p[1].toFixed(1)).join('L');
				lines[i].setAttribute('d', d);
				if (i === series.length - 1) area.setAttribute('d', `${d}L${w} ${h}L${points[0][0].toFixed(1)} ${h}Z`);
			});
			put(top, series[0].length > 1 && write(high));
			put(bottom, low !== undefined && series[0].length > 1 && write(low));
		},
	};
}

// ceiling rounds n up to 1, 2 or 5 times a power of ten.
export function ceiling(n) {
	const ten = 10 ** Math.floor(Math.log10(n));
	return [1, 2, 5, 10].find(f => f * ten >= n * 0.999) * ten;
}
