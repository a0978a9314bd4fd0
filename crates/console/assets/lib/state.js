// What all pages share: the session, and the events that cross them.

import { useLayoutEffect, useRef } from 'preact/hooks';

/** @type {import('../api.js').Session} */
export const session = {
  login: 'token', isLoggedIn: false, user: null, cluster: '', clusters: [], bootstrap: '', cliFlags: null, version: '', isReadOnly: false,
  allowsConnectors: false, startup: { isColocated: false, isProfileReadOnly: false, allowsConnectors: false }, services: { registry: false, connect: false, sql: false },
};

/**
 * `moved`: the address is another. `changed`: the cluster was changed. `notice`: a text for the user.
 * `refusals`: other buttons are disabled.
 * @typedef {'moved'|'changed'|'notice'|'loggedOut'|'theme'|'refusals'} Name
 */

const events = new EventTarget();

/** @param {Name} name */
export function emit(name, text = '') {
  events.dispatchEvent(new CustomEvent(name, { detail: text }));
}

/** @type {(name: Name, take: (text: string) => void) => void} */
export function useEvent(name, take) {
  const latest = useRef(take);
  latest.current = take;
  useLayoutEffect(() => {
    const listener = (/** @type {Event} */ event) => latest.current(/** @type {CustomEvent} */ (event).detail);
    events.addEventListener(name, listener);
    return () => events.removeEventListener(name, listener);
  }, [name]);
}
