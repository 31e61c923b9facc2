// writers — the holders of the writers in the whole cluster, and the writes that wait, each with a button that ends it.
import { session, text } from './api.mjs';
import { code } from './code.mjs';
import { dialog, duration, h, plural, seconds, tell } from './dom.mjs';
import { monitor, refresh } from './monitor.mjs';

const AGE_MIN = 0.1; // seconds; most shorter writes are complete before the page is drawn
const KINDS = { transaction: 'Transaction', program: 'Program', write: 'Write', load: 'Load', maintenance: 'Maintenance' };
const STATES = {
  idle: 'holds the writer', running: 'holds the writer', committing: 'commits', stopping: 'is being ended', sending: 'sends its file',
  suspended: 'is suspended', waiting: 'waits',
};
const REASONS = {
  writer: 'earlier writes', transaction: 'a transaction', claim: 'rows that another transaction uses', replication: 'the replication of earlier writes',
  log_share: 'its share of the log', apply: 'entries to be applied', survey: 'the answers of the members', snapshot: 'a snapshot',
  transfer: 'the change of leader', recovery: 'the check after a recovery', follower: 'a slow member', archive: 'the log archive',
  learner: 'a joining node', memory: 'memory', wal: 'a snapshot, because the WAL is too large', disk: 'disk space',
  unavailable: 'the database, which is being replaced or repaired', closed: 'the database to be opened', quorum: 'a quorum',
  no_leader: 'a leader', leader: 'the response of the leader',
};

export const reasonText = ({ reason, blocker }) => reason && `waits for ${REASONS[reason] ?? reason}${blocker ? ` (${blocker})` : ''}`;

const origin = (each) => [`database ${each.database}`, each.user && `user ${each.user}`, each.program, each.client && `from ${each.client}`,
  each.node && `at node ${each.node}`].filter(Boolean).join(' · ');

async function end(each) {
  const noun = each.kind === 'program' ? 'transaction' : each.kind;
  const done = await dialog(`End this ${noun}?`, [each.last_statement && code(each.last_statement), h('p', {}, origin(each)),
    h('p', {}, 'Unless it has just committed, its changes are discarded, and its client gets an error.')], [['', 'Cancel', ''], ['yes', `End ${noun}`, 'danger']],
  (_, job) => text('DELETE', `/db/writers/${each.id}?all`, { job }).then(() => ''));
  if (done) tell(`The ${noun} was ended`);
  refresh();
}

function row(each) {
  const details = [seconds(duration(each.age)), duration(each.idle) >= AGE_MIN && `idle ${seconds(duration(each.idle))}`, each.id];
  return h('li', {},
    h('div', {}, `${KINDS[each.kind]} ${each.state === 'waiting' ? reasonText(each) : [STATES[each.state], reasonText(each)].filter(Boolean).join(', and ')}`,
      h('small', { class: 'muted' }, details.filter(Boolean).join(' · '))),
    h('div', { class: 'origin' }, each.last_statement && h('code', {}, each.last_statement), h('small', { class: 'muted' }, origin(each))),
    session.may.execute && each.can_end && h('button', { 'data-key': each.id, title: each.last_statement, onclick: () => end(each) }, 'End it…'));
}

export function writersParts() {
  const { holders = [], waiting = [], leader, omitted, error } = monitor.writers;
  const items = [...holders, ...waiting].filter((each) => duration(each.age) >= AGE_MIN);
  return [h('h2', {}, 'Writers of the cluster'),
    !leader && h('p', { class: 'warn' }, error ?? 'No leader has responded, so only the writes of one node are known.'),
    leader && items.length === 0 && h('p', { class: 'muted' }, 'No writer is held, and no write waits.'),
    items.length > 0 && h('ul', { tabindex: '0' }, items.map(row)),
    omitted && h('p', { class: 'muted' }, `And ${plural(omitted, 'younger one')}.`)].filter(Boolean);
}
