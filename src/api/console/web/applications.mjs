// applications — the programs that use the cluster through a mount or with --single, and their hosts.
import { count, h, seconds } from './dom.mjs';
import { monitor } from './monitor.mjs';

const LEVELS = { active: 'good', standby: 'muted', unconfirmed: 'warn', disconnected: 'warn', silent: 'bad' };
const number = (value) => (value === undefined ? '–' : count(value));

function leaseText({ lease }, { host }) {
  if (lease?.holder !== host) return '–';
  return lease.expired ? h('span', { class: 'bad' }, 'expired') : 'held';
}

function stateText({ state, reported_s: reported }) {
  return h('span', { class: LEVELS[state] ?? 'muted' }, state === 'silent' ? `silent for ${seconds(reported)}` : state ?? 'sends no reports');
}

function lagText({ lag_ms: ms, state }) {
  if (ms === undefined || state === 'silent') return '–';
  return ms ? h('span', { class: 'warn' }, seconds(ms / 1000)) : 'none';
}

// The holder of a lease may be unknown to the leader after an election.
function hostsOf({ hosts, lease }) {
  return lease && !hosts.some((each) => each.host === lease.holder) ? [{ host: lease.holder }, ...hosts] : hosts;
}

function rows(application) {
  return hostsOf(application).flatMap((host) => [
    h('tr', {}, h('th', { scope: 'row' }, application.name, !application.has_host && h('small', { class: 'bad' }, ' has no host')),
      h('td', {}, host.host, h('small', { class: 'muted' }, [host.program, host.user && `user ${host.user}`].filter(Boolean).map((each) => ` · ${each}`))),
      h('td', {}, stateText(host)), h('td', {}, leaseText(application, host)), h('td', {}, lagText(host)),
      [host.commits, host.refused, host.conflicts].map((each) => h('td', {}, number(each)))),
    host.last_refusal && h('tr', {}, h('td'),
      h('td', { colspan: 7, class: 'muted' }, `Last refusal, in the database ${host.last_refusal.database}: ${host.last_refusal.reason}`)),
  ]);
}

// Nothing is shown for a cluster without applications.
export function applicationsParts() {
  const { applications = [] } = monitor.applications ?? {};
  const titles = ['Application', 'Host', 'State', 'Lease', 'Lag', 'Commits', 'Refused', 'Lock conflicts'];
  if (applications.length === 0) return [];
  return [h('h2', {}, 'Applications'),
    h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, titles.map((each) => h('th', { scope: 'col' }, each)))), h('tbody', {}, applications.flatMap(rows)))];
}
