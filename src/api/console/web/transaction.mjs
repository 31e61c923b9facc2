// transaction — the transaction of this page at its node (docs/use/transactions.md), and the bar that shows it in every view.
//
//   open ─► committed, rolled back, or unknown (the commit was not confirmed)
//   open ─► failed ─► rolled back
// A failed transaction stays until the user ends it, so that no statement that was meant for it runs alone.
import { ApiError, failure, received, request, run } from './api.mjs';
import { h, tell } from './dom.mjs';
import { readSchema } from './schema.mjs';

let current = null; // {id, state, reason, busy}
const listeners = new Set();

export const transaction = () => current;
export const onTransaction = (listener) => listeners.add(listener);

function change(of, fields) {
  Object.assign(of, fields);
  current = of.state === 'open' || of.state === 'failed' ? of : null;
  for (const listener of listeners) listener();
}

// For forms, whose changes would not be part of the transaction.
export function refuseInTransaction() {
  if (current) throw new Error('A transaction is open, and this change would not be part of it. Commit or roll back first.');
}

// If the browser repeats this request, the first transaction stays empty, and ends at its idle timeout.
export async function begin({ mode }) {
  const response = await request('POST', `/db/transaction?mode=${mode}`);
  if (!response.ok) throw await failure(response);
  change({}, { id: (await received(response.json())).transaction, state: 'open' });
}

// If this request is lost, the node ends the transaction at its idle timeout.
const discard = ({ id }) => request('DELETE', `/db/transaction/${id}`, { keepalive: true }).catch(() => {});

const reasonOf = (error) => (error.status === 404 ? 'The node has ended the transaction, probably because it was idle for too long.' : error.message);

// Runs statements like run() of api.mjs. If one fails, none of them has an effect, and the transaction stays open.
// A statement for savepoints must be alone.
export async function execute(body, signal) {
  const of = current;
  change(of, { busy: true });
  try {
    return await run(`transaction/${of.id}`, body, { signal, transaction: body.length > 1 });
  } catch (error) {
    if (error.status !== 200) { // without a response it is unknown whether the statements are part of the transaction
      discard(of);
      Object.assign(of, { state: 'failed', reason: error.name === 'AbortError' ? 'A statement was canceled.' : reasonOf(error) });
    }
    throw error.status === 404 ? new ApiError(404, of.reason) : error;
  } finally {
    change(of, { busy: false });
  }
}

// A commit that violates a deferred foreign key leaves its transaction open.
const isOpenOnNode = (of) => run(`transaction/${of.id}`, ['SELECT 1']).then(() => true, () => false);

export async function commit() {
  const of = current;
  change(of, { busy: true });
  try {
    await run(`transaction/${of.id}/commit`, [], { key: `console-${of.id}` });
    change(of, { state: 'committed' });
  } catch (error) {
    if (error.status === 200 && await isOpenOnNode(of)) {
      change(of, { busy: false });
      throw new ApiError(200, `Not committed; the transaction is still open. ${error.message}`);
    }
    const refused = error.status === 409 || (error.status >= 400 && error.status < 500 && !error.inDoubt);
    change(of, { state: refused ? 'rolled back' : 'unknown' });
    throw new ApiError(error.status, `${refused ? 'Not committed, nothing was changed.' : 'The transaction may or may not have been committed.'} ${reasonOf(error)}`);
  }
}

export function rollBack() {
  const of = current;
  change(of, { state: 'rolled back' });
  return discard(of);
}

export function transactionBar() {
  const bar = h('section', { hidden: true, 'aria-label': 'Transaction' });
  let problem = ''; // of the last commit by the button
  const commitNow = () => commit().then(() => { tell('Committed'); readSchema().catch(() => {}); }, (error) => {
    if (current) tell(error.message);
    problem = error.message;
    draw();
  });
  const draw = () => {
    if (current) problem = '';
    const open = current?.state === 'open';
    bar.hidden = !current && !problem;
    bar.className = `bar transaction${open ? '' : ' failed'}`;
    if (open) {
      bar.replaceChildren(h('p', { role: 'status' }, h('strong', {}, 'A transaction is open.'), ' Only the SQL view sees its changes. ',
        'After its first write, other writes wait for it. It is rolled back if you close this page, and by default after a minute without a statement, or after 10 seconds if another write waits.'),
      h('button', { class: 'primary', disabled: current.busy, onclick: commitNow }, 'Commit'), h('button', { disabled: current.busy, onclick: rollBack }, 'Roll back'));
    } else if (current) {
      bar.replaceChildren(h('p', { role: 'alert' }, h('strong', {}, 'The transaction was rolled back, and nothing was changed.'), ` ${current.reason} Close this to run statements again.`),
        h('button', { onclick: rollBack }, 'Close'));
    } else bar.replaceChildren(h('p', { role: 'alert' }, problem), h('button', { onclick: () => { problem = ''; draw(); } }, 'Close'));
  };
  onTransaction(draw);
  addEventListener('beforeunload', (event) => { if (current?.state === 'open') event.preventDefault(); });
  addEventListener('pagehide', () => {
    if (current?.state !== 'open' || current.busy) return;
    discard(current);
    change(current, { state: 'failed', reason: 'You have left the page.' }); // the browser may show it again
  });
  return bar;
}
