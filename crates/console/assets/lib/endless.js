// Keeps streams that never end from taking all connections. Over HTTP/1 a browser opens six to a
// host for all its tabs together, and a seventh request would wait without a word.

import { ApiError } from '../api.js';

const MAX_STREAMS = 4;
const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType('navigation'));
const sharesConnections = /^h[23]/.test(navigation?.nextHopProtocol ?? '');

/**
 * Runs a stream until it ends, or until enough newer ones run in other tabs.
 *
 * A tab that closes cannot be relied on to say so. So each new stream calls the roll, and all that
 * run answer with the time at which they began.
 * @type {(signal: AbortSignal, stream: (signal: AbortSignal) => Promise<void>) => Promise<void>}
 */
export async function endless(signal, stream) {
  if (sharesConnections) return stream(signal);
  const [channel, displaced, began] = [new BroadcastChannel('ottla-streams'), new AbortController(), Date.now() + Math.random()];
  /** @type {Map<number, number>} For each roll call, the number of newer streams. */
  const newer = new Map();
  channel.addEventListener('message', ({ data: { caller, from } }) => {
    if (caller === from) channel.postMessage({ caller, from: began });
    if (from > began) newer.set(caller, (newer.get(caller) ?? 0) + 1);
    if ((newer.get(caller) ?? 0) >= MAX_STREAMS) displaced.abort();
  });
  channel.postMessage({ caller: began, from: began });
  try {
    await stream(AbortSignal.any([signal, displaced.signal]));
  } catch (error) {
    if (!displaced.signal.aborted) throw error;
    const message = `Stopped because ${MAX_STREAMS} newer live views or queries are running in other tabs.`;
    throw new ApiError({ kind: 'limit', message, advice: 'A browser has only six connections to a console without TLS. Start it again, and the oldest of them stops.' });
  } finally {
    channel.close();
  }
}
