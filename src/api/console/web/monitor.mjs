// monitor — asks for the state of the cluster again and again while the page is visible.
import { json, session, text } from './api.mjs';
import { health } from './health.mjs';
import { metrics, quantile } from './metrics.mjs';

const CALM_MS = 5000;
const CLOSE_MS = 2000; // while the cluster is looked at
const SAMPLES = 300;
const SAMPLE_MIN_S = 1; // requests can overlap, and a rate over a few milliseconds would be a spike

export const monitor = {
  nodes: [], status: null, running: null, writers: null, applications: null, migrations: null, health: null, error: null, samples: [], // {at, commits, reads, p50, p99, log}
  close: false,
};
const listeners = new Set();
let timer;
let previous; // the metrics at the end of the last sample

export function onMonitor(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

// Rates use the clock of the node: responses can arrive together, and the browser's clock can be set.
function sample(now, at) {
  const elapsed = previous ? now.get('uptime_seconds') - previous.get('uptime_seconds') : -Infinity;
  monitor.metrics = now;
  if (Math.abs(elapsed) < SAMPLE_MIN_S) return;
  if (elapsed > 0) { // else it is the first response, or the node has restarted
    const rate = (name) => (now.get(name) - previous.get(name)) / elapsed;
    const of = (name, share) => quantile(name, now, previous, share);
    monitor.samples.push({
      at, log: now.get('log_bytes'), commits: rate('raft_commit_index'), reads: rate('read_total_seconds_count'),
      write50: of('write_total_seconds', 0.5), write99: of('write_total_seconds', 0.99), read50: of('read_total_seconds', 0.5), read99: of('read_total_seconds', 0.99),
    });
    if (monitor.samples.length > SAMPLES) monitor.samples.shift();
  }
  previous = now;
}

async function ask() {
  try {
    const [{ nodes }, status, numbers, running, writers, applications, migrations] = await Promise.all([json('/nodes?ver=2&nonvoters&progress&timeout=2s'), json('/status'), text('GET', '/metrics'),
      monitor.close && session.may.query ? json('/db/running') : null,
      monitor.close && session.may.query ? json('/db/writers?all&timeout=2s').catch((error) => ({ error: error.message })) : null,
      ...['/applications', '/migrations'].map((path) => (monitor.close ? json(`${path}?timeout=2s`).catch(() => null) : null))]); // a condition reports a missing leader
    monitor.nodes = nodes;
    monitor.running = running;
    monitor.writers = writers;
    monitor.applications = applications;
    monitor.migrations = migrations;
    monitor.status = status;
    sample(metrics(numbers), Date.now());
    monitor.health = health((await json('/health?noleader')).conditions, nodes);
    monitor.error = null;
  } catch (error) {
    monitor.error = error.status === 0 ? 'This node does not answer.' : error.message;
    monitor.health = { level: 'bad', short: 'No answer', title: monitor.error, notes: [] };
    previous = undefined;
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
