// timeline — the graphs of the last hour with a line for each node, the latest events, and the jobs that are running.
import { events, series } from './activity.mjs';
import { lines } from './chart.mjs';
import { bytes, count, h, seconds } from './dom.mjs';
import { monitor } from './monitor.mjs';

const EVENTS_SHOWN = 50;
const LEVELS = { critical: 'bad', warning: 'warn' };
const JOBS = {
  snapshot: 'writes a snapshot', snapshot_send: 'sends a snapshot to a node that catches up', snapshot_receive: 'receives a snapshot',
  repair: 'repairs a damaged database', restore: 'waits for the restore of a backup', backup: 'makes the automatic backup',
  backup_verification: 'verifies the backup',
};
const WRITER_JOBS = { load: 'loads a file into', maintenance: 'runs automatic maintenance of' };

const perSecond = (name) => (field) => (1000 * field(name)) / field('duration_ms');
const latency = (requests, name) => (field) => (field(requests) ? field(name) / 1e6 : null);
const rate = (value) => count(Number(value.toPrecision(value < 10 ? 2 : 4)));
const GRAPHS = [ // minimum: of the top of the axis
  { title: 'Writes per second', valueOf: perSecond('writes'), format: rate, minimum: 10 },
  { title: 'Reads per second', valueOf: perSecond('reads'), format: rate, minimum: 10 },
  { title: 'Writes, 99th percentile', valueOf: latency('writes', 'write_p99_us'), format: seconds, minimum: 0.001 },
  { title: 'Reads, 99th percentile', valueOf: latency('reads', 'read_p99_us'), format: seconds, minimum: 0.001 },
  { title: 'Failures per second', valueOf: perSecond('failed'), format: rate, minimum: 1 },
  { title: 'CPU, % of a core', valueOf: (field) => perSecond('cpu_ms')(field) / 10, format: rate, minimum: 10 },
  { title: 'Memory', valueOf: (field) => field('memory_bytes'), format: bytes, minimum: 1e6 },
  { title: 'Log', valueOf: (field) => field('log_bytes'), format: bytes, minimum: 1e6 },
];

const clock = (at) => new Date(at).toLocaleTimeString('en-GB');

function graph({ title, valueOf, format, minimum }, width) {
  const all = series(monitor.activity, valueOf);
  const legend = all.map(({ name, points }) => {
    const value = points.at(-1)?.[1];
    return `node ${name}: ${Number.isFinite(value) && !monitor.activity.get(name).isOld ? format(value) : '–'}`;
  });
  return h('figure', {}, h('figcaption', {}, h('h2', {}, title), h('p', { class: 'legend' }, legend.map((each, n) => h('span', { class: `line-${n}` }, each)))),
    lines(`${title}. ${legend.join(', ')}`, all, { format: (value) => (value ? format(value) : '0'), formatX: clock, minimum, width, height: 130 }));
}

// room: the width for all graphs
export function graphsParts(room) {
  const width = Math.max(280, room >= 956 ? (room - 36) / 2 : room); // one or two beside each other, as in console.css
  if (![...monitor.activity.values()].some(({ report }) => report.samples.age_ms.length > 1)) return [h('p', { class: 'muted' }, 'Graphs appear 10 s after the start.')];
  return GRAPHS.map((each) => graph(each, width));
}

export function eventsParts() {
  const row = ({ at, severity, text, cause }) => h('li', {}, h('span', { class: 'muted' }, new Date(at).toLocaleString('sv-SE')),
    h('div', {}, h('span', { class: LEVELS[severity] }, text), cause && h('small', { class: 'muted' }, cause)));
  return [h('h2', {}, 'Events'), h('ul', { tabindex: '0' }, events(monitor.activity).slice(0, EVENTS_SHOWN).map(row))];
}

export function jobsParts() {
  const ofNodes = [...monitor.activity].flatMap(([name, { report }]) => report.jobs.map((job) => `Node ${name} ${JOBS[job] ?? job}.`));
  const ofWriters = (monitor.writers?.holders ?? []).filter(({ kind }) => kind in WRITER_JOBS)
    .map(({ kind, database }) => `The leader ${WRITER_JOBS[kind]} the database ${database}.`);
  const ofMigrations = (monitor.migrations?.migrations ?? []).filter(({ state }) => state === 'running').map(({ database }) => `The leader migrates the database ${database}.`);
  const all = [...ofNodes, ...ofWriters, ...ofMigrations];
  const silent = monitor.nodes.map((each) => each.id).filter((id) => !monitor.activity.has(id) || monitor.activity.get(id).isOld).join(', ');
  return [h('h2', {}, 'Jobs'), all.length === 0 ? h('p', { class: 'muted' }, silent ? 'None on the nodes that have answered.' : 'None.') : h('ul', {}, all.map((each) => h('li', {}, each))),
    silent && h('p', { class: 'muted' }, `No report from: node ${silent}.`)].filter(Boolean);
}
