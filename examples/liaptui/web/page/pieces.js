// The pieces are wooden discs with carved characters. A piece is represented by its points, 1 to
// 14; even ones are red.
import { el } from './dom.js';

const names = ['soldier', 'cannon', 'horse', 'chariot', 'elephant', 'advisor', 'general'];

export const nameOf = p => names[(p - 1) >> 1];
export const colourOf = p => (p % 2 ? 'black' : 'red');
export const wordsOf = p => colourOf(p) + ' ' + nameOf(p);

// Parts of characters, as polylines in a 100 by 100 square, so that no Chinese font is needed.
const parts = {
	man: '70,0 5,48;44,30 44,100',
	scholar: '0,34 100,34;50,0 50,94;16,94 84,94',
	tree: '0,30 100,30;52,0 52,100;50,34 4,76;56,38 98,68',
	eye: '0,0 100,0 100,100 0,100 0,0;0,33 100,33;0,66 100,66',
	cart: '10,14 90,14;18,30 82,30 82,66 18,66 18,30;18,48 82,48;0,82 100,82;50,0 50,100',
	horse: '20,58 20,4 88,4;20,22 80,22;20,40 80,40;52,4 52,58;20,58 94,58 88,98 72,93;8,72 0,94;28,72 32,88;47,71 52,86;65,70 71,82',
	fire: '8,28 18,50;92,22 78,46;50,0 50,42 4,100;52,46 98,100',
	stone: '0,6 100,6;46,6 2,62;26,48 92,48 92,96 26,96 26,48',
	wrap: '30,0 4,40;20,20 94,20 90,68 74,64;24,40 66,40 66,60 24,60;24,40 24,88 32,98 92,98 96,80',
	troops: '72,0 26,10 26,60;26,32 88,32;64,32 64,60;0,60 100,60;36,72 10,100;64,72 92,100',
	pawn: '50,0 50,14;8,16 92,16;32,20 10,52;30,32 46,50;70,20 54,52;70,32 92,50;0,66 100,66;50,52 50,100',
	bed: '90,0 90,100;20,8 20,42 90,42;0,62 90,62;30,62 10,100',
	meat: '30,0 0,50;26,20 92,20 34,96;34,36 48,50;56,34 66,46',
	inch: '0,28 100,28;70,0 70,98 50,88;22,46 36,70',
	elephant: '44,0 16,24;38,10 72,10 60,26;16,26 86,26 86,46 16,46 16,26;50,26 50,46;50,46 6,68;42,54 62,74 60,100 46,95;54,64 8,86;60,76 14,102;88,52 64,66;64,62 100,98',
	hill: '40,0 24,14;12,14 12,100;12,14 88,14 88,46 12,46;12,62 88,62 88,98 12,98',
	cloth: '4,82 4,26 96,26 96,78 80,76;50,0 50,100',
};

// The characters, by points: each part with its left, top, width and height.
const characters = [
	[['pawn', 0, 0, 100, 100]], [['troops', 0, 0, 100, 100]],
	[['stone', 0, 12, 40, 80], ['wrap', 46, 0, 54, 100]], [['fire', 0, 6, 42, 88], ['wrap', 46, 0, 54, 100]],
	[['horse', 4, 0, 92, 100]], [['man', 0, 0, 32, 100], ['horse', 34, 4, 66, 94]],
	[['cart', 2, 0, 96, 100]], [['man', 0, 0, 32, 100], ['cart', 36, 2, 64, 98]],
	[['elephant', 0, 0, 100, 100]], [['tree', 0, 0, 48, 100], ['eye', 58, 8, 40, 88]],
	[['scholar', 2, 4, 96, 96]], [['man', 0, 0, 36, 100], ['scholar', 38, 6, 62, 92]],
	[['bed', 0, 0, 38, 100], ['meat', 46, 0, 54, 52], ['inch', 46, 52, 54, 48]], [['hill', 0, 0, 38, 100], ['cloth', 48, 0, 52, 100]],
];

const place = ([part, left, top, width, height]) => parts[part].split(';').map(line => 'M' + line.split(' ').map(point => {
	const [x, y] = point.split(',');
	return (left + x * width / 100).toFixed(1) + ' ' + (top + y * height / 100).toFixed(1);
}).join('L')).join('');

const carved = characters.map(c => c.map(place).join(''));

// disc returns the picture of a piece.
export function disc(p) {
	return el('span', { class: 'disc ' + colourOf(p), 'aria-hidden': 'true' }, el('svg', { viewBox: '-6 -6 112 112' }, el('path', { d: carved[p - 1] })));
}

// piece returns the element for a piece on the table.
export function piece(p, properties) {
	return el('span', { class: 'piece', role: 'img', 'aria-label': wordsOf(p) + ', ' + p, title: wordsOf(p) + ', ' + p, 'data-piece': p, ...properties }, disc(p));
}
