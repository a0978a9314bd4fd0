// Hooks that read from the API, and that stop when their page goes.

import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from '../api.js';
import { emit, useEvent } from './state.js';

/** @typedef {import('../api.js').Problem} Problem */

/**
 * @template Answer
 * @typedef {{data: Answer|null, problem: Problem|null, reload: () => void}} Loaded
 */

const RENEWAL_MS = 5000;
const PARTIAL_MS = 500;

/** @type {(error: unknown) => Problem} */
export function problemOf(error) {
  if (!(error instanceof ApiError)) {
    reportError(error);
    return { kind: 'failed', message: `Page error: ${error}`, advice: 'Reload the page.' };
  }
  if (error.kind === 'login') emit('loggedOut');
  return error;
}

/**
 * Asks a route, and asks again after every change. While the tab is visible it also asks every few
 * seconds, unless `isOnce`. The last answer stays until the next has come.
 * @template Request, Answer
 * @param {import('../api.js').Route<Request, Answer>} route
 * @param {NoInfer<Request>} request
 * @returns {Loaded<Answer>}
 */
export function useLoad(route, request, isOnce = false) {
  const [state, setState] = useState(/** @type {Omit<Loaded<Answer>, 'reload'>} */ ({ data: null, problem: null }));
  const [round, setRound] = useState(0);
  const reload = () => setRound((it) => it + 1);
  useEvent('changed', reload);
  useLayoutEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    let timer = 0;
    const whenVisible = () => (document.hidden ? document.addEventListener('visibilitychange', ask, { once: true, signal }) : ask());
    async function ask() {
      let pause = isOnce ? 0 : RENEWAL_MS;
      try {
        const data = await route(request, signal);
        if (signal.aborted) return;
        setState({ data, problem: null });
        if (/** @type {{isPartial?: boolean}} */ (data)?.isPartial) pause = PARTIAL_MS;
      } catch (error) {
        if (signal.aborted) return;
        const problem = problemOf(error);
        setState(({ data }) => ({ data: problem.kind === 'unreachable' ? data : null, problem }));
      }
      if (pause) timer = setTimeout(whenVisible, pause);
    }
    ask();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [route, JSON.stringify(request), round]);
  return { ...state, reload };
}

/** Runs one piece of work at a time, such as a scan. Starting another, or leaving, ends it. */
export function useWork() {
  const [state, setState] = useState({ isRunning: false, problem: /** @type {Problem|null} */ (null) });
  const current = useRef(/** @type {AbortController|null} */ (null));
  useEffect(() => () => current.current?.abort(), []);
  return {
    ...state,
    /** @param {(signal: AbortSignal) => Promise<unknown>} work */
    async start(work) {
      current.current?.abort();
      const { signal } = (current.current = new AbortController());
      setState({ isRunning: true, problem: null });
      const problem = await work(signal).then(() => null, (error) => (signal.aborted ? null : problemOf(error)));
      if (!signal.aborted) setState({ isRunning: false, problem });
    },
    stop() {
      current.current?.abort();
      setState({ isRunning: false, problem: null });
    },
  };
}
