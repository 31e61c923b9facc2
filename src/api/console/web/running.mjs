// running — the running requests and open transactions of this node, each with a button that ends it.
import { session, text } from './api.mjs';
import { code } from './code.mjs';
import { dialog, duration, h, plural, seconds, tell } from './dom.mjs';
import { monitor, refresh } from './monitor.mjs';
import { reasonText } from './writers.mjs';

const STATES = { running: 'Running', waiting: 'Waiting', sending: 'Sending rows', forwarded: 'At the leader', committing: 'Committing', stopping: 'Stopping' };
const AGE_MIN = 0.1; // seconds; most shorter requests are complete before the page is drawn

const request = (each) => ({
  ...each, kind: 'request', state: STATES[each.state], verb: 'End', path: `/db/running/${each.id}`,
  effect: 'The request is interrupted and changes nothing. Its client gets an error.',
});
const transaction = (each) => ({
  ...each, kind: 'transaction', state: `${each.mode === 'concurrent' ? 'Concurrent transaction' : 'Transaction'}, ${each.state}`,
  verb: 'Roll back', path: `/db/transaction/${each.id}`, sql: each.last_statement,
  can_end: duration(each.idle) > 0, // otherwise a request uses it, which has its own row
  effect: 'All changes of the transaction are discarded. Its client gets an error with its next request.',
});

async function end({ kind, verb, path, sql, effect }) {
  const done = await dialog(`${verb} this ${kind}?`, [sql && code(sql), h('p', {}, effect)], [['', 'Cancel', ''], ['yes', `${verb} ${kind}`, 'danger']],
    () => text('DELETE', path).then(() => ''));
  if (done) tell(`The ${kind} was ended`);
  refresh();
}

function action(item) {
  const leader = monitor.nodes.find((each) => each.leader);
  if (!session.may.execute) return null;
  if (item.can_end) return h('button', { 'data-key': `${item.id} ${item.statements}`, title: item.sql, onclick: () => end(item) }, `${item.verb}…`);
  return item.state === STATES.forwarded && !!leader?.api_addr && h('a', { href: `${leader.api_addr}/console/${location.search}#cluster` }, `End at node ${leader.id}`);
}

export function runningParts() {
  const { requests, transactions = [] } = monitor.running;
  const items = [...requests.filter((each) => duration(each.age) >= AGE_MIN).map(request), ...transactions.map(transaction)];
  const details = ({ age, idle, statements, ...wait }) => [seconds(duration(age)), idle && `idle ${seconds(duration(idle))}`, statements > 1 && plural(statements, 'statement'),
    reasonText(wait)];
  return [h('h2', {}, `Running queries and open transactions at node ${monitor.status.store.node_id}`),
    items.length === 0 ? h('p', { class: 'muted' }, 'None.') : h('ul', { tabindex: '0' }, items.map((item) => h('li', {},
      h('div', {}, item.state, ' ', h('small', { class: 'muted' }, details(item).filter(Boolean).join(' · '))),
      h('code', {}, item.sql || 'No statement yet'), action(item))))];
}
