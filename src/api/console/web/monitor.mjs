// monitor — asks for the state of the cluster again and again while the page is visible.
import { remember } from './activity.mjs';
import { json, session, text } from './api.mjs';
import { health } from './health.mjs';
import { metrics } from './metrics.mjs';

const CALM_MS = 5000;
const CLOSE_MS = 2000; // while the cluster is looked at

export const monitor = {
  nodes: [], status: null, metrics: null, health: null, error: null,
  close: false, // the following are fetched too
  running: null, writers: null, applications: null, migrations: null, activity: new Map(), // see remember()
};
const listeners = new Set();
let timer;

export function onMonitor(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

// Each of these may fail without a leader, which a condition reports.
function details() {
  const get = (path, wanted = true) => (wanted ? json(`${path}timeout=2s`).catch((error) => ({ error: error.message })) : null);
  return Promise.all([get('/db/running?cluster&all&', session.may.query), get('/db/writers?all&', session.may.query), get('/applications?'), get('/migrations?'),
    get('/activity?')]);
}

function fail(error) {
  monitor.error = error;
  monitor.health = { level: 'bad', short: 'No answer', title: error, notes: [] };
  for (const listener of listeners) listener();
}

// The node has stopped answering. No request of the monitor need be waiting for it at that moment.
export const showSilence = () => fail('This node does not answer.');

async function ask() {
  try {
    const [{ nodes }, status, numbers, more] = await Promise.all([json('/nodes?ver=2&nonvoters&progress&timeout=2s'), json('/status'), text('GET', '/metrics'),
      monitor.close ? details() : []]);
    const [running, writers, applications, migrations, activity] = more;
    Object.assign(monitor, { nodes, status, metrics: metrics(numbers), running, writers, applications, migrations });
    monitor.activity = remember(monitor.activity, activity?.nodes ?? {}, nodes.map((each) => each.id), Date.now());
    monitor.health = health((await json('/health?noleader')).conditions, nodes);
    monitor.error = null;
  } catch (error) {
    if (error.status === 0) showSilence();
    else fail(error.message);
    return;
  }
  for (const listener of listeners) listener();
}

export async function refresh() {
  clearTimeout(timer);
  if (document.hidden || !session.may.status) return;
  await ask();
  clearTimeout(timer);
  timer = setTimeout(refresh, monitor.close ? CLOSE_MS : CALM_MS);
}
document.addEventListener('visibilitychange', refresh);
