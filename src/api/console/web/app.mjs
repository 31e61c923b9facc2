// app — starts the page: signs in, divides it into views, and follows the address.
import { database, json, run, session, signedIn } from './api.mjs';
import { code } from './code.mjs';
import { dialog, h, ignoreRepeatedInput } from './dom.mjs';
import { monitor, onMonitor, refresh, showSilence } from './monitor.mjs';
import { watchNode } from './reach.mjs';
import { onSchema, readSchema, schema } from './schema.mjs';
import { transactionBar } from './transaction.mjs';
import { authorize, keep, recall, signIn, signOut } from './user.mjs';
import { ClusterView } from './view_cluster.mjs';
import { ConnectView } from './view_connect.mjs';
import { DataView } from './view_data.mjs';
import { DatabasesView } from './view_databases.mjs';
import { HistoryView } from './view_history.mjs';
import { SqlView } from './view_sql.mjs';
import { StatementsView } from './view_statements.mjs';

const VIEWS = [
  { id: 'data', title: 'Data', may: 'query', Type: DataView },
  { id: 'sql', title: 'SQL', may: 'query', or: 'execute', Type: SqlView },
  { id: 'statements', title: 'Statements', may: 'statements', Type: StatementsView },
  { id: 'history', title: 'History', may: 'backup', Type: HistoryView },
  { id: 'databases', title: 'Databases', may: 'choose', or: 'upkeep', Type: DatabasesView },
  { id: 'cluster', title: 'Cluster', may: 'status', Type: ClusterView },
  { id: 'connect', title: 'Connect', may: 'query', or: 'execute', Type: ConnectView },
];
const ENFORCE = "PRAGMA rqlite_settings='foreign_keys=on'";
const main = document.getElementById('main');

// ---- colours

const THEMES = { '': 'Colours of the system', light: 'Light colours', dark: 'Dark colours' };
function setTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
  else delete document.documentElement.dataset.theme;
}
function themeButton() {
  const button = h('button', {
    class: 'icon', onclick: () => {
      const names = Object.keys(THEMES);
      const next = names[(names.indexOf(localStorage.getItem('rqlite-theme') ?? '') + 1) % names.length];
      localStorage.setItem('rqlite-theme', next);
      update();
    },
  }, '◐');
  const update = () => {
    const theme = localStorage.getItem('rqlite-theme') ?? '';
    setTheme(theme);
    button.title = THEMES[theme];
    button.setAttribute('aria-label', THEMES[theme]);
  };
  update();
  return button;
}

// ---- views

let views = [];

// #data/TABLE?COLUMN=FILTER
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return '';
  }
}

function open() {
  const [path, given] = location.hash.slice(1).split('?');
  const [id, name = ''] = path.split('/');
  const view = views.find((each) => each.id === id) ?? views[0];
  if (!view) return;
  view.made ??= new view.Type();
  for (const each of views) each.link.toggleAttribute('aria-current', each === view);
  view.link.setAttribute('aria-current', 'page');
  document.title = `${view.title} · ${database ? `${database} · ` : ''}rqlited console`;
  if (main.firstChild !== view.made.element) {
    views.find((each) => each.made?.element === main.firstChild)?.made.hide?.();
    main.replaceChildren(view.made.element);
  }
  view.made.show(decoded(name), new URLSearchParams(given));
}

async function hasOtherDatabases() {
  const { databases } = await json('/databases?limit=2&level=none');
  return databases.some((each) => each.name !== 'default');
}

// Only the list and the cluster remain, so that the user can choose another database.
function leaveDatabase(error) {
  if (database === null) throw error;
  for (const name of ['query', 'execute', 'backup', 'load', 'statements']) session.may[name] = false;
  main.before(h('p', { class: 'error', role: 'alert' }, error.message));
  // The database may be restored or created, here or by another client.
  setInterval(() => readSchema().then(() => document.querySelector('dialog[open]') || location.reload(), () => {}), 2000);
}

async function enforceForeignKeys() {
  const done = await dialog('Enforce foreign keys?', [h('p', {}, 'From now on, writes of all clients that violate a foreign key fail, and ON DELETE actions run. Existing rows are not checked.'),
    code(ENFORCE)], [['', 'Cancel', ''], ['yes', 'Enforce', 'primary']], async () => (await run('execute', [ENFORCE])).results[0].error ?? '');
  if (done) await readSchema().catch(() => {});
}

// An application may rely on them: libSQL's clients and many programs switch them on for their own connections. The warning appears only in the
// views that change rows, and the browser remembers for each database that it was dismissed.
function foreignKeysWarning() {
  const key = `rqlite-unenforced-${database ?? ''}`;
  const update = () => { warning.hidden = !schema.ignoresLinks || recall(key, false) || !main.querySelector(':scope > :is(.data, .sql)'); };
  const warning = h('aside', { class: 'unenforced', 'aria-label': 'Foreign keys', hidden: true },
    h('p', {}, 'Foreign keys are not enforced in this database, so ON DELETE actions do not run.'),
    session.may.execute && h('button', { onclick: enforceForeignKeys }, 'Enforce them…'),
    h('button', { onclick: () => { keep(key, true); update(); } }, 'Dismiss'));
  onSchema(update);
  new MutationObserver(update).observe(main, { childList: true });
  return warning;
}

function reportSilence() {
  const banner = h('p', { class: 'error silent', role: 'alert' }, 'This node does not answer. What the page shows may be out of date.');
  watchNode((isReachable) => {
    if (isReachable) {
      banner.remove();
      refresh();
    } else {
      main.before(banner);
      showSilence();
    }
  });
}

async function start() {
  document.querySelector('.tools').append(themeButton());
  main.before(transactionBar());
  reportSilence();
  ignoreRepeatedInput();
  const early = readSchema().then(() => true, () => false); // most clusters ask for no password
  await authorize();
  const { may } = session;
  may.choose = database !== null || may.create || await hasOtherDatabases().catch(() => false);
  may.upkeep = may.backup || may.load;
  main.before(foreignKeysWarning());
  if (session.may.query && !(await early)) await readSchema().catch(leaveDatabase);
  views = VIEWS.filter((view) => session.may[view.may] || session.may[view.or]);
  const tools = document.querySelector('.tools');
  if (session.may.status) {
    const pill = h('a', { href: '#cluster', class: 'pill', hidden: true });
    tools.prepend(pill);
    onMonitor(() => {
      const { level, short, title } = monitor.health;
      Object.assign(pill, { hidden: false, className: `pill ${level}`, textContent: short, title });
    });
  }
  if (database) tools.prepend(h('a', { href: '#databases', class: 'chosen', title: `Database ${database}` }, database));
  if (signedIn()) tools.append(h('button', { title: `Signed in as ${session.user}`, onclick: signOut }, 'Sign out'));
  else if (session.guarded) tools.append(h('button', { onclick: signIn }, 'Sign in…'));
  for (const view of views) view.link = h('a', { href: `#${view.id}` }, view.title);
  document.querySelector('header nav').replaceChildren(...views.map((view) => view.link));
  if (!views.length) main.replaceChildren(h('p', { class: 'empty' }, 'This user may neither read nor write.'));
  if (!location.hash && database === null && !schema.names.length && await hasOtherDatabases().catch(() => false)) history.replaceState(null, '', '#databases');
  open();
  addEventListener('hashchange', open);
  refresh();
}

start().catch((error) => {
  main.replaceChildren(h('div', { class: 'empty' }, h('p', { class: 'error', role: 'alert' }, error.message), h('button', { onclick: () => location.reload() }, 'Try again')));
  console.error(error);
});
