// running — the running requests and open transactions of all nodes, each with a button that ends it.
import { running } from './activity.mjs';
import { session, text } from './api.mjs';
import { code } from './code.mjs';
import { dialog, duration, h, plural, seconds, tell } from './dom.mjs';
import { monitor, refresh } from './monitor.mjs';
import { reasonText } from './writers.mjs';

const STATES = { running: 'Running', waiting: 'Waiting', sending: 'Sending rows', forwarded: 'At the leader', committing: 'Committing', stopping: 'Stopping' };

const request = (each) => ({
  ...each, state: STATES[each.state], verb: 'End',
  path: `${each.database ? `/databases/${each.database}` : ''}/db/running/${each.id}?node=${encodeURIComponent(each.node)}`,
  effect: 'The request is interrupted and changes nothing. Its client gets an error.',
});
const transaction = (each) => ({
  ...each, state: `${each.mode === 'concurrent' ? 'Concurrent transaction' : 'Transaction'}, ${each.state}`,
  verb: 'Roll back', path: `/db/transaction/${each.id}`, sql: each.last_statement,
  can_end: duration(each.idle) > 0, // otherwise a request uses it, which has its own row
  effect: 'All changes of the transaction are discarded. Its client gets an error with its next request.',
});

async function end({ kind, verb, path, sql, effect }) {
  const done = await dialog(`${verb} this ${kind}?`, [sql && code(sql), h('p', {}, effect)], [['', 'Cancel', ''], ['yes', `${verb} ${kind}`, 'danger']],
    (_, job) => text('DELETE', path, { job }).then(() => ''));
  if (done) tell(`The ${kind} was ended`);
  refresh();
}

function row(item) {
  const { age, idle, statements, node, database } = item;
  const details = [seconds(duration(age)), `node ${node}`, database && `database ${database}`, idle && `idle ${seconds(duration(idle))}`,
    statements > 1 && plural(statements, 'statement'), reasonText(item)];
  return h('li', {}, h('div', {}, item.state, h('small', { class: 'muted' }, details.filter(Boolean).join(' · '))), h('code', {}, item.sql || 'No statement yet'),
    session.may.execute && item.can_end && h('button', { 'data-key': `${item.id} ${statements}`, title: item.sql, onclick: () => end(item) }, `${item.verb}…`));
}

export function runningParts() {
  const { nodes = {}, unanswered = [], error } = monitor.running;
  const items = running(nodes, monitor.nodes.find((each) => each.leader)?.id, duration).map((each) => (each.kind === 'request' ? request(each) : transaction(each)));
  const silent = unanswered.map((each) => each.node).join(', ');
  return [h('h2', {}, 'Running queries and open transactions'),
    error && h('p', { class: 'warn' }, error),
    !error && items.length === 0 && h('p', { class: 'muted' }, silent ? 'None on the nodes that have answered.' : 'None.'),
    items.length > 0 && h('ul', { tabindex: '0' }, items.map(row)),
    silent && h('p', { class: 'muted' }, `No answer from: node ${silent}.`)].filter(Boolean);
}
