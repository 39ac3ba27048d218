// @ts-check
// The token that the server demands unless it has inspect.Options.Allow.
//
// The address that the server prints contains it. It is moved from there to localStorage, so that an
// address that is copied from the page does not admit anyone. Unlike a cookie, localStorage is not
// shared with the other ports of the host.

const key = 'savepoint token ' + new URL('.', location.href).pathname; // A proxy may serve several inspectors.
const address = new URL(location.href);
const given = address.searchParams.get('token');
let unstored = '';

if (given !== null) {
	try { localStorage.setItem(key, given); } catch { unstored = given; } // The browser may forbid storage.
	address.searchParams.delete('token');
	history.replaceState(null, '', address);
}

// token returns the latest token that any window has been given, or ''.
export function token() {
	try { return unstored || (localStorage.getItem(key) ?? ''); } catch { return ''; }
}

/**
 * withToken returns an address for a link, which cannot send a header.
 * @param {string} to
 */
export const withToken = to => (token() ? to + (to.includes('?') ? '&' : '?') + new URLSearchParams({ token: token() }) : to);
