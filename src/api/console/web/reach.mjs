// reach — notices that the node has stopped answering, and then ends the requests that wait for it.
//
// A request has no time limit of its own, because a query or a restore may take hours. Instead, the visible page probes the node every
// second. Silence is counted in ticks, so that a page which was busy or asleep does not blame the node.

const TICK_MS = 500;
const PROBE_TICKS = 2;
const SILENT_TICKS = 8;

let requests = new AbortController();

// The signal for a request that begins now.
export const whileReachable = () => requests.signal;

// Browsers keep requests with and without credentials on different connections, so a probe does not queue behind slow requests.
const probe = () => fetch(new URL('icon.svg', import.meta.url), { method: 'HEAD', cache: 'no-store', signal: requests.signal })
  .then((response) => response.status < 500, () => false);

/** @param {(isReachable: boolean) => void} onchange */
export function watchNode(onchange) {
  let silence = 0;
  const heard = () => {
    if (silence >= SILENT_TICKS) onchange(true);
    silence = 0;
  };
  setInterval(() => {
    if (document.hidden) return;
    silence++;
    if (silence % SILENT_TICKS === 0) {
      requests.abort();
      requests = new AbortController();
    }
    if (silence === SILENT_TICKS) onchange(false);
    if (silence % PROBE_TICKS === 0) probe().then((hasAnswered) => hasAnswered && heard());
  }, TICK_MS);
}
