// The picture that a game draws of its state.
import { el, put, number } from './dom.js';

// A Picture shows SVG as an image, in which browsers run no script and load no other files. The SVG
// arrives with its state, so the two cannot belong to different moves. One img element is reused,
// because a browser keeps the old image on screen until the new one is ready.
export class Picture {
	#svg = '';
	#image = el('img', { draggable: false, onerror: () => this.#check() });
	#button = el('button', { title: 'Enlarge or reduce', 'aria-pressed': 'false', onclick: () => { this.#button.ariaPressed = this.#button.ariaPressed !== 'true'; } }, this.#image);
	#problem = el('p', { class: 'problem' });
	element = el('div', { class: 'picture', hidden: true }, this.#button, this.#problem);

	/** @param {{seq: number, picture?: string, picture_error?: string}} state as the server sends it */
	show({ seq, picture = '', picture_error: error }) {
		this.element.hidden = !picture && !error;
		this.#image.alt = 'The game after move ' + number(seq);
		if (picture && picture === this.#svg) return;
		this.#svg = picture;
		this.#fail(error);
		if (picture) this.#image.src = 'data:image/svg+xml;charset=utf-8,' + encodeURIComponent(picture);
		else this.#image.removeAttribute('src');
	}

	// #check reports a broken image. An error event may arrive late, and concern an earlier move.
	#check() {
		if (this.#svg && this.#image.complete && !this.#image.naturalWidth) this.#fail('the browser cannot display this SVG');
	}

	/** @param {string} [why] the reason to show in place of the image; without one the image is shown */
	#fail(why) {
		this.#button.hidden = !!why;
		put(this.#problem, why && 'No picture: ' + why);
	}
}
