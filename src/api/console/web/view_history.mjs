// view_history — committed commands, newest first, with a search by text, user and time.
import { json } from './api.mjs';
import { spans } from './code.mjs';
import { count, h } from './dom.mjs';

const PAGE_ROWS = 100;

export class HistoryView {
  constructor() {
    this.fields = {
      match: h('input', { type: 'search', placeholder: 'DROP TABLE' }), user: h('input', { type: 'search' }), until: h('input', { type: 'datetime-local', step: 1 }),
    };
    this.rows = h('tbody');
    this.state = h('p', { class: 'muted', role: 'status' });
    this.older = h('button', { hidden: true, onclick: () => this.load() }, 'Show older commands');
    this.element = h('section', { class: 'cluster history', 'aria-label': 'History' },
      h('form', { class: 'upkeep', onsubmit: (event) => { event.preventDefault(); this.show(); } },
        h('label', {}, 'Text', this.fields.match), h('label', {}, 'User', this.fields.user), h('label', {}, 'Until', this.fields.until),
        h('button', { type: 'submit', class: 'primary' }, 'Search')),
      h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, ['Time', 'Index', 'User', 'Command'].map((title) => h('th', { scope: 'col' }, title)))), this.rows),
      this.state, h('div', {}, this.older));
  }

  show() {
    const { match, user, until } = this.fields;
    // The list shows whole seconds, so the search includes all of the chosen one.
    const end = until.value && new Date(Date.parse(until.value) + 999).toISOString();
    this.query = new URLSearchParams({ match: match.value, user: user.value, until: end, limit: PAGE_ROWS });
    this.rows.replaceChildren();
    this.loading = Promise.resolve(this.loading).then(() => this.load()); // the node serves one search at a time
  }

  hide() { this.query = null; }

  // Requests pages until it has enough rows, the history ends, or another search begins.
  async load() {
    const { query } = this;
    this.older.hidden = true;
    try {
      for (let found = 0; query && found < PAGE_ROWS;) {
        this.state.textContent = query.has('before') ? `Searching before index ${count(Number(query.get('before')))}…` : 'Searching…';
        const page = await json(`/db/history?${query}`);
        if (query !== this.query) return;
        this.rows.append(...page.commands.map(({ time, index, user, sql }) => h('tr', {},
          h('td', { title: time }, new Date(time).toLocaleString('sv')), h('td', {}, String(index)), h('td', {}, user || '–'), h('td', {}, h('code', { class: 'code' }, spans(sql))))));
        found += page.commands.length;
        if (!page.next) {
          this.state.textContent = page.first_index > 1 ? `The history of this node begins at index ${count(page.first_index)}. A log archive keeps more.` : 'There are no older commands.';
          if (page.unreadable) this.state.textContent = `Older commands cannot be read: ${page.unreadable}`;
          return;
        }
        query.set('before', page.next);
      }
      this.state.textContent = '';
      this.older.hidden = false;
    } catch (error) {
      this.state.textContent = error.message;
    }
  }
}
