// migrations — the online migrations that run, wait for a person, have failed, or have ended within the last day.
import { count, h } from './dom.mjs';
import { monitor } from './monitor.mjs';

const LEVELS = { running: 'good', switched: 'good', failed: 'bad' };
const ENDS = { switched: 'complete', canceled: 'the database is unchanged' };
const ENDED_SHOWN_MS = 24 * 3600 * 1000;

function progressText({ state, phase, done, total, rounds, fork }) {
  if (state in ENDS) return ENDS[state];
  if (!phase) return fork ? `its fork is ${fork}` : '–';
  if (phase === 'executing' && total) return `executing statement ${done + 1} of ${total}`;
  if (phase === 'catching up') return `catching up, round ${rounds}`;
  return done < total ? `${phase}, ${Math.floor(100 * done / total)} %` : phase;
}

function rows(migration) {
  const later = migration.rows && Object.entries(migration.rows).map(([kind, number]) => `${count(number)} ${kind}`).join(', ');
  return [
    h('tr', {}, h('th', { scope: 'row' }, migration.database), h('td', {}, h('span', { class: LEVELS[migration.state] ?? 'muted' }, migration.state)),
      h('td', {}, new Date(migration.since).toLocaleString()), h('td', {}, progressText(migration)), h('td', {}, later ?? '–')),
    migration.error && h('tr', {}, h('td'), h('td', { colspan: 4, class: 'muted' }, migration.error)),
  ];
}

export function migrationsParts() {
  const shown = (monitor.migrations?.migrations ?? []).filter(({ state, since }) => !(state in ENDS) || Date.now() - Date.parse(since) < ENDED_SHOWN_MS);
  const titles = ['Database', 'State', 'Since', 'Progress', 'Rows written meanwhile'];
  if (shown.length === 0) return [];
  return [h('h2', {}, 'Migrations'),
    h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, titles.map((each) => h('th', { scope: 'col' }, each)))), h('tbody', {}, shown.flatMap(rows)))];
}
