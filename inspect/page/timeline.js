// Draws a game's records on a canvas, with a lane for each actor and a colour for each phase. If
// the game does not fit, a strip above the lanes shows all of it.
import { el, number, colour, soon } from './dom.js';
import { outageSummary } from './timers.js';

const lane = 17, strip = 12, axis = 20, widths = [1.5, 3, 5, 8, 12, 18], mostLanes = 8;

export class Timeline {
	constructor(seek) {
		this.seek = seek;
		this.zoom = 3;
		this.draw = soon(() => this.paint());
		this.canvas = el('canvas', {});
		this.tip = el('div', { class: 'tip', hidden: true });
		this.element = el('div', { class: 'timeline', role: 'slider', tabIndex: 0, 'aria-label': 'Move', 'aria-valuenow': 0 }, this.canvas, this.tip);
		this.element.addEventListener('pointerdown', e => {
			if (e.button || !this.game) return;
			this.element.setPointerCapture(e.pointerId);
			this.inStrip = this.long() && e.offsetY < strip + 4;
			this.drag = true;
			this.point(e);
		});
		this.element.addEventListener('pointermove', e => (this.drag ? this.point(e) : this.hover(e)));
		for (const end of ['pointerup', 'pointercancel']) this.element.addEventListener(end, () => { this.drag = false; });
		this.element.addEventListener('pointerleave', () => { this.tip.hidden = true; });
		this.element.addEventListener('wheel', e => {
			if (!this.long()) return;
			e.preventDefault();
			if (e.ctrlKey) this.scale(e.deltaY < 0 ? 1 : -1);
			else this.move((e.deltaX || e.deltaY) / this.cell);
		}, { passive: false });
		this.sizes = new ResizeObserver(() => { this.reveal = true; this.draw(); });
		this.sizes.observe(this.element);
		this.theme = matchMedia('(prefers-color-scheme: dark)');
		this.theme.addEventListener('change', this.draw);
	}

	end() { this.sizes.disconnect(); this.theme.removeEventListener('change', this.draw); }

	// set shows a game at one position, along with the position that it is compared with, or -1.
	// Positions are indexes into game.seq.
	set(game, at, base) {
		const moved = this.at !== at || this.game !== game;
		if (this.game !== game) this.laned = this.stripOf = this.from = undefined;
		Object.assign(this, { game, at, base });
		this.lanes();
		if (moved && !(this.drag && !this.inStrip)) this.reveal = true;
		this.draw();
	}

	scale(by) { this.zoom = Math.max(0, Math.min(widths.length - 1, this.zoom + by)); this.reveal = true; this.draw(); }
	move(by) { this.from = this.from + by; this.draw(); }
	long() { return this.game && this.game.seq.length > this.fit; }

	// lanes gives each actor a lane. Actors with few records share the last one.
	lanes() {
		const g = this.game;
		if (this.laned === g.seq.length && this.named === g.names) return;
		this.laned = g.seq.length;
		this.named = g.names;
		const counts = new Array(g.actors.length).fill(0);
		for (const a of g.actor) counts[a]++;
		const order = g.actors.map((name, i) => i).filter(i => counts[i]).sort((a, b) => counts[b] - counts[a]);
		const own = order.slice(0, order.length > mostLanes ? mostLanes - 1 : mostLanes);
		const last = name => name === '' || /^(system|server)$/.test(name);
		own.sort((a, b) => last(g.actors[a]) - last(g.actors[b]) || g.nameOf(g.actors[a]).localeCompare(g.nameOf(g.actors[b]), 'en', { numeric: true }));
		const onlyTimers = g.seq.every((seq, i) => g.actors[g.actor[i]] || g.timeouts.has(seq));
		this.names = own.map(i => g.nameOf(g.actors[i]) || (onlyTimers ? 'timer' : 'nobody'));
		this.laneOf = g.actors.map((_, i) => own.indexOf(i));
		if (order.length > own.length) this.names.push(number(order.length - own.length) + ' others');
		this.laneOf = this.laneOf.map(l => (l < 0 ? this.names.length - 1 : l));
	}

	place(x) { return Math.floor(this.from + (x - this.gutter) / this.cell); }

	point(e) {
		const n = this.game.seq.length, width = this.width - this.gutter;
		const at = this.inStrip ? Math.floor(((e.offsetX - this.gutter) / width) * n) : this.place(e.offsetX);
		this.tip.hidden = true;
		this.seek(Math.max(0, Math.min(n - 1, at)));
	}

	hover(e) {
		const g = this.game, i = g && this.place(e.offsetX);
		const there = g && e.offsetX >= this.gutter && i >= 0 && i < g.seq.length && !(this.long() && e.offsetY < strip + 4);
		this.tip.hidden = !there;
		if (!there) return;
		const problem = g.problems.get(g.seq[i]);
		this.tip.textContent = number(g.seq[i]) + '  ' + (problem || [g.events[g.event[i]], g.by(i), g.phases[g.phase[i]], outageSummary(g.outages.get(g.seq[i]))].filter(Boolean).join(' · '));
		this.tip.style.left = Math.min(e.offsetX + 12, this.width - this.tip.offsetWidth - 4) + 'px';
	}

	paint() {
		const g = this.game;
		this.width = this.element.clientWidth;
		if (!g || !this.width) return;
		const n = g.seq.length, c = this.canvas.getContext('2d'), css = getComputedStyle(this.element), ink = name => css.getPropertyValue(name);
		this.gutter = this.width < 600 ? 52 : 76;
		const inner = this.width - this.gutter;
		this.cell = widths[this.zoom];
		if (n * this.cell < inner) this.cell = Math.min(24, inner / n);
		this.fit = Math.floor(inner / this.cell);
		if (this.reveal || this.from === undefined) { // Keep the current position away from the edges.
			const edge = Math.min(20, this.fit / 4);
			if (this.from === undefined || this.at < this.from + edge || this.at > this.from + this.fit - edge) this.from = this.at - (this.from === undefined || this.at < this.from || this.at > this.from + this.fit ? this.fit / 2 : this.at < this.from + edge ? edge : this.fit - edge);
			this.reveal = false;
		}
		this.from = Math.max(0, Math.min(n - this.fit, this.from));
		const top = this.long() ? strip + 10 : 2, height = top + this.names.length * lane + axis, scale = devicePixelRatio || 1;
		if (this.canvas.width !== Math.round(this.width * scale) || this.canvas.height !== Math.round(height * scale)) {
			this.canvas.width = this.width * scale; this.canvas.height = height * scale;
			this.canvas.style.height = height + 'px';
		}
		c.setTransform(scale, 0, 0, scale, 0, 0);
		c.clearRect(0, 0, this.width, height);
		c.font = '11px ' + css.fontFamily;
		c.textBaseline = 'middle';
		if (this.long()) this.drawStrip(c, ink, inner);
		this.drawLanes(c, ink, top, inner);
		this.drawMarks(c, ink, top, height);
		this.drawTimers(c, ink, top);
		const seq = g.seq[this.at];
		for (const [k, v] of Object.entries({ valuemin: g.seq[0], valuemax: g.seq[n - 1], valuenow: seq, valuetext: `move ${seq}: ${g.events[g.event[this.at]] || ''} ${g.by(this.at)}` })) this.element.setAttribute('aria-' + k, v);
	}

	drawStrip(c, ink, inner) {
		const g = this.game, n = g.seq.length, x = i => this.gutter + (i / n) * inner, of = n + ' ' + inner;
		if (this.stripOf !== of) { // The strip is reused when only the position changes.
			this.stripOf = of;
			this.strip = new OffscreenCanvas(inner * 2, 1);
			const s = this.strip.getContext('2d');
			for (let i = 0; i < n;) {
				let end = i + 1;
				while (end < n && (g.phase[end] === g.phase[i] || (end - i) * inner < n / 2)) end++;
				s.fillStyle = colour(g.phase[i]);
				s.fillRect((i / n) * inner * 2, 0, ((end - i) / n) * inner * 2, 1);
				i = end;
			}
		}
		c.drawImage(this.strip, this.gutter, 3, inner, strip - 5);
		c.fillStyle = ink('--ground');
		c.globalAlpha = 0.72;
		c.fillRect(this.gutter, 2, x(this.from) - this.gutter, strip - 3);
		c.fillRect(x(this.from + this.fit), 2, this.width - x(this.from + this.fit), strip - 3);
		c.globalAlpha = 1;
		c.strokeStyle = ink('--shape');
		c.strokeRect(x(this.from) + 0.5, 0.5, Math.max(4, x(this.from + this.fit) - x(this.from) - 1), strip);
	}

	drawLanes(c, ink, top, inner) {
		const g = this.game, n = g.seq.length, first = Math.max(0, Math.floor(this.from)), last = Math.min(n, Math.ceil(this.from + this.fit) + 1);
		c.fillStyle = ink('--muted');
		this.names.forEach((name, i) => {
			let s = name;
			while (s.length > 3 && c.measureText(s).width > this.gutter - 10) s = s.slice(0, -2).trimEnd() + '…';
			c.fillText(s, 0, top + i * lane + lane / 2);
		});
		c.save();
		c.beginPath(); c.rect(this.gutter, 0, inner, 999); c.clip();
		c.fillStyle = ink('--line');
		this.names.forEach((_, i) => c.fillRect(this.gutter, Math.round(top + i * lane + lane / 2), inner, 1));
		const gap = this.cell > 4 ? 1.5 : this.cell > 2 ? 0.5 : 0;
		for (let i = first; i < last; i++) {
			const x = this.gutter + (i - this.from) * this.cell;
			if (g.problems.has(g.seq[i])) {
				c.fillStyle = ink('--bad'); c.globalAlpha = 0.25;
				c.fillRect(x, top, Math.max(2, this.cell), this.names.length * lane);
				c.globalAlpha = 1;
				continue;
			}
			c.globalAlpha = !g.match || g.match[i] ? 1 : 0.14;
			c.fillStyle = colour(g.phase[i]);
			c.beginPath();
			c.roundRect(x + gap / 2, top + this.laneOf[g.actor[i]] * lane + 3, Math.max(1, this.cell - gap), lane - 6, Math.min(2.5, this.cell / 4));
			c.fill();
		}
		c.globalAlpha = 1;
		c.restore();
	}

	/**
	 * Draws a bar across the lanes for each outage, and a ring on each event of a timer.
	 * @param {CanvasRenderingContext2D} c
	 * @param {(name: string) => string} ink Returns the value of a CSS variable.
	 * @param {number} top The upper edge of the first lane.
	 */
	drawTimers(c, ink, top) {
		const g = this.game;
		c.strokeStyle = ink('--muted');
		c.lineWidth = 1;
		for (let i = Math.ceil(this.from); i < Math.min(g.seq.length, this.from + this.fit); i++) {
			const x = this.gutter + (i - this.from) * this.cell;
			if (g.outages.has(g.seq[i])) {
				c.fillStyle = ink('--warn');
				c.fillRect(x - 1.5, top - 2, 3, this.names.length * lane + 4);
			}
			if (g.timeouts.has(g.seq[i])) {
				c.fillStyle = ink('--ground');
				c.beginPath();
				c.arc(x + this.cell / 2, top + (this.laneOf[g.actor[i]] + 0.5) * lane, Math.min(3, this.cell / 2), 0, 2 * Math.PI);
				c.fill();
				c.stroke();
			}
		}
	}

	drawMarks(c, ink, top, height) {
		const g = this.game, y = height - axis + 5, x = i => this.gutter + (i - this.from + 0.5) * this.cell, n = g.seq.length;
		const seen = i => i >= this.from - 1 && i <= this.from + this.fit;
		c.textAlign = 'center';
		let step = 10;
		while (step * this.cell < 90) step *= step % 3 ? 5 : 2;
		c.fillStyle = ink('--faint');
		for (let i = Math.max(0, Math.floor(this.from)); i < Math.min(n, this.from + this.fit); i++) {
			if (g.seq[i] % step === 0 && [this.at, this.base].every(l => l < 0 || Math.abs(x(i) - x(l)) > 56) && x(i) < this.width - 30) c.fillText(number(g.seq[i]), x(i), y + 8);
		}
		c.fillStyle = ink('--muted');
		for (const s of g.snapshots) { // a diamond
			const i = g.placeOf(s);
			if (i < 0 || !seen(i)) continue;
			c.beginPath(); c.moveTo(x(i), y - 7); c.lineTo(x(i) + 3, y - 4); c.lineTo(x(i), y - 1); c.lineTo(x(i) - 3, y - 4); c.fill();
		}
		c.fillStyle = ink('--bad');
		for (const m of g.marks) {
			const i = g.placeOf(m.marked);
			if (i < 0 || !seen(i)) continue;
			c.beginPath(); c.moveTo(x(i) - 4, top - 2); c.lineTo(x(i) + 4, top - 2); c.lineTo(x(i), top + 5); c.fill();
		}
		const lines = [[this.base, '--muted', [3, 3]], [this.at, '--accent', []]].filter(([i], n) => i >= 0 && seen(i) && (n || i !== this.at)).map(([i, name, dashes]) => {
			const text = number(g.seq[i]), w = c.measureText(text).width + 12;
			return { i, name, dashes, text, w, left: Math.max(this.gutter, Math.min(this.width - w, x(i) - w / 2)) };
		});
		apart(lines, this.width);
		for (const l of lines) {
			c.strokeStyle = c.fillStyle = ink(l.name);
			c.lineWidth = 1.5; c.setLineDash(l.dashes);
			c.beginPath(); c.moveTo(x(l.i), top - 2); c.lineTo(x(l.i), y + 1); c.stroke();
			c.setLineDash([]);
			c.beginPath(); c.roundRect(l.left, y, l.w, 15, 4); c.fill();
			c.fillStyle = ink('--ground');
			c.fillText(l.text, l.left + l.w / 2, y + 8);
		}
		c.textAlign = 'left';
		if (this.at >= 0 && seen(this.at) && !g.problems.has(g.seq[this.at])) { // Draw the current record on top of the line.
			const w = Math.max(9, this.cell - 1), row = top + this.laneOf[g.actor[this.at]] * lane;
			c.fillStyle = colour(g.phase[this.at]);
			c.strokeStyle = ink('--accent');
			c.beginPath(); c.roundRect(x(this.at) - w / 2, row + 2.5, w, lane - 5, 3); c.fill(); c.stroke();
		}
	}
}

// apart moves the labels of two lines apart until both are readable, keeping them in the order of
// the lines.
export function apart(lines, right) {
	const [a, b] = lines.toSorted((a, b) => a.i - b.i);
	if (!b || a.left + a.w + 2 <= b.left) return;
	b.left = Math.min(right - b.w, (a.left + a.w + 2 + b.left) / 2);
	a.left = b.left - 2 - a.w;
}
