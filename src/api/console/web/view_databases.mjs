// view_databases — the databases that this user may use, a page at a time; creates, forks, renames and drops them, and changes their settings.
import { actionsFor, database, json, session, text } from './api.mjs';
import { bytes, dialog, h, select, tell } from './dom.mjs';
import { readSchema } from './schema.mjs';
import { backUp, restore } from './upkeep.mjs';

const PAGE_ROWS = 100;
const NAME = /^[a-z0-9_-]{1,63}$/;
const NAME_FROM_PATH = /-[0-9a-f]{12}$/; // mounts ignore the path of a database that was renamed
const SWITCH = [['true', 'on'], ['false', 'off']];
const SETTINGS = [['foreign_keys', 'Enforce foreign keys', SWITCH], ['maintenance', 'Automatic ANALYZE and VACUUM', SWITCH],
  ['concurrent_transactions', 'Concurrent transactions (ids are then not in the order of commits)', SWITCH],
  ['real_digits', 'Digits of a real number as text (a change rebuilds the indexes that depend on them)', [['17', '17, as SQLite since 3.52'], ['15', '15, as older versions']]]];

const field = (name) => h('input', { name, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false' });
const change = (method, name, job, body) => text(method, `/databases/${name}`, { job, ...(body && { body: JSON.stringify(body), type: 'application/json' }) }).then(() => '');

export class DatabasesView {
  constructor() {
    this.search = h('input', { type: 'search', 'aria-label': 'Part of a name', placeholder: 'Part of a name', oninput: () => this.show() });
    this.rows = h('tbody');
    this.state = h('p', { class: 'muted', role: 'status' });
    this.more = h('button', { hidden: true, onclick: () => this.load() }, 'Show more');
    this.element = h('section', { class: 'cluster databases', 'aria-label': 'Databases' }, h('h1', { class: 'offscreen' }, 'Databases'),
      h('div', { class: 'upkeep' }, this.search, session.may.create && h('button', { class: 'primary', onclick: () => this.create() }, 'New database…'),
        session.may.restoreDropped && h('button', { onclick: () => this.restore() }, 'Restore a dropped one…')),
      h('div', { class: 'members' }, h('table', { class: 'plain' },
        h('thead', {}, h('tr', {}, ['Name', 'Size', 'Last write', h('span', { class: 'offscreen' }, 'Actions')].map((title) => h('th', { scope: 'col' }, title)))), this.rows)),
      this.state, h('div', {}, this.more));
  }

  show() {
    this.query = new URLSearchParams({ match: `*${this.search.value.trim().toLowerCase()}*`, limit: PAGE_ROWS });
    this.load();
  }

  async load() {
    const { query } = this;
    this.more.hidden = true;
    try {
      const page = await json(`/databases?${query}`);
      const actions = await actionsFor(page.databases.map((each) => each.name));
      if (query !== this.query) return;
      this.rows[query.has('after') ? 'append' : 'replaceChildren'](...page.databases.map((each, i) => this.row(each, actions[i])));
      this.state.textContent = this.rows.firstChild ? '' : 'No database was found.';
      this.more.hidden = !page.next;
      query.set('after', page.next);
    } catch (error) {
      if (query === this.query) this.state.textContent = error.message;
    }
  }

  row({ name, path, size, last_write: written, incomplete }, may) {
    const button = (verb, onclick) => h('button', { 'aria-label': `${verb} ${name}`, onclick }, `${verb}…`);
    return h('tr', {}, h('th', { scope: 'row' }, h('a', { href: `?database=${name}#data` }, name),
      path && NAME_FROM_PATH.test(name) && h('div', { class: 'muted', title: 'Its file in a mount' }, path)),
      h('td', {}, incomplete ? 'incomplete' : bytes(size)), h('td', {}, written ? new Date(written).toLocaleString('sv') : '–'),
      h('td', { class: 'actions' }, may.drop && button('Drop', () => this.drop(name)), may.rename && button('Rename', () => this.rename(name)),
        may.fork && button('Fork', () => this.fork(name)), may.settings && button('Settings', () => this.settings(name).catch((error) => tell(error.message))),
        may.backup && button('Back up', () => backUp(name)), may.load && button('Restore', () => restore(name).then(() => this.show()))));
  }

  // Asks for a new name, calls send(name, job), and shows that database in the list. Returns the name; '' if canceled.
  async askName(title, verb, more, send, label = 'New name') {
    const name = field('name');
    const done = await dialog(title, [h('label', {}, label, name), more], [['', 'Cancel', ''], ['yes', verb, 'primary']],
      (_, job) => (NAME.test(name.value) ? send(name.value, job) : 'A name has 1 to 63 lower case letters, digits, "-" and "_".'));
    if (done) this.search.value = name.value;
    this.show(); // also after a failure, whose outcome may be unknown
    return done && name.value;
  }

  create() { this.askName('Create a database', 'Create', null, (name, job) => change('PUT', name, job)); }

  async restore() {
    let notice;
    await this.askName('Restore a dropped database', 'Restore',
      h('p', {}, 'With the log archive it returns as it was at its drop; otherwise as in the last automatic backup that has it. The history of "default" lists the drops.'),
      async (name, job) => { ({ notice } = JSON.parse(await text('POST', `/databases/${name}/db/restore?timeout=2m`, { job }))); }, 'Its name');
    if (notice) await dialog('The database is restored', [h('p', {}, notice)]);
  }

  fork(from) {
    const at = h('input', { type: 'datetime-local', step: 1 });
    this.askName(`Fork ${from}`, 'Fork', h('label', {}, 'As of (optional; needs the log archive)', at),
      (name, job) => change('PUT', name, job, { from, at: at.value ? new Date(at.value).toISOString() : undefined }));
  }

  async rename(old) {
    const renamed = await this.askName(`Rename ${old}`, 'Rename', h('p', {}, 'Clients that use the old name get an error.'), (name, job) => change('PATCH', old, job, { name }));
    if (renamed && old === database) location.search = `?database=${renamed}`;
  }

  async settings(name) {
    const { settings } = await json(`/databases/${name}`);
    if (!settings) throw new Error(`The settings of ${name} cannot be read now.`);
    const lists = SETTINGS.map(([key, label, options]) => select(label, options, { name: key, value: String(settings[key]) }));
    const save = (_, job) => {
      const changed = lists.filter((list) => list.value !== String(settings[list.name])).map((list) => [list.name, list.value]);
      return changed.length ? change('PATCH', name, job, { settings: Object.fromEntries(changed) }) : '';
    };
    if (await dialog(`Settings of ${name}`, lists.map((list) => h('label', {}, list.title, list)), [['', 'Cancel', ''], ['yes', 'Save', 'primary']], save)) readSchema().catch(() => {});
  }

  async drop(name) {
    const typed = field('name');
    const done = await dialog(`Drop ${name}?`, [h('p', {}, 'All its tables and rows are deleted on all nodes.'), h('label', {}, 'Type its name to confirm', typed)],
      [['', 'Cancel', ''], ['yes', 'Drop', 'danger']], (_, job) => (typed.value === name ? change('DELETE', name, job) : `This is not "${name}".`));
    if (done) tell(`${name} was dropped`);
    if (done && name === database) location.reload();
    else this.show();
  }
}
