// view_sql — the editor and what came of its statements.
import { ApiError, run } from './api.mjs';
import { ofResult } from './chart.mjs';
import { code } from './code.mjs';
import { count, dialog, h, plural, seconds, select, tell } from './dom.mjs';
import { Editor } from './editor.mjs';
import { Grid, sorted } from './grid.mjs';
import { Digits } from './json.mjs';
import { downloadResult, guardOption } from './output.mjs';
import { readSchema } from './schema.mjs';
import { isAtomic, refusal, runScript } from './script.mjs';
import { isNumber, selected, statementAt, statements } from './sql.mjs';
import { onTransaction, transaction } from './transaction.mjs';
import { keep, recall } from './user.mjs';
import { showValue } from './value.mjs';

const ROWS_MAX = 100000; // read into the page; a download has no limit
const HISTORY_MAX = 200;
const LEVELS = [
  ['', 'Read: linearizable'], ['weak', 'Read: leader'], ['strong', 'Read: strong'], ['none', 'Read: this node'],
];
// A longer text is not stored at all: its first part could end with half of a statement.
const HISTORY_TEXT_MAX = 10000;
const EDITOR_TEXT_MAX = 100000;

// What was typed for a variable: 5, 5.0, null, 'text' or text.
function parameter(typed) {
  if (isNumber(typed)) return new Digits(typed.trim().replace(/^\+/, '').replace(/^(-?)\./, '$10.').replace(/\.(?=e|$)/i, '.0').replace(/^(-?)0+(?=\d)/, '$1'));
  if (/^null$/i.test(typed.trim())) return null;
  return /^'[^]*'$/.test(typed) ? typed.slice(1, -1).replaceAll("''", "'") : typed;
}

const positional = (variable) => variable.startsWith('?');
// Each statement of the editor has its own positional variables. n: its index in `all`.
const fieldName = (variable, n, all) => (positional(variable) && all.length > 1 ? `${n + 1}: ${variable}` : variable);

// Rows of (id, parent, …, detail) as a nested list.
export function planTree(rows) {
  const children = (parent) => {
    const items = rows.filter((row) => row[1] === parent);
    return items.length ? h('ul', {}, items.map(([id, , , detail]) => h('li', {},
      h('span', { class: /^SCAN (?!.*USING)/.test(detail) ? 'slow' : '' }, detail),
      /^SCAN (?!.*(USING|CONSTANT|\())/.test(detail) && h('small', {}, 'reads every row'), children(id)))) : null;
  };
  return h('div', { class: 'plan' }, children(0) ?? h('p', {}, 'SQLite needs no plan for this statement.'));
}

// Asks before statements whose effect the user may not expect. Resolves to true if they may run.
async function confirmed(list) {
  const questions = [
    ['Run only a part of a statement?', 'The selection begins or ends inside a statement.', list.filter((each) => each.partial && !each.reads)],
    ['Change every row?', 'An UPDATE or DELETE without WHERE applies to all rows of its table.', list.filter((each) => each.unfiltered)],
    ['Change a setting for all clients?', 'To use it only for some statements, run it together with them.', list.length === 1 && !transaction() ? list.filter((each) => each.setting === 'foreign_keys') : []],
  ];
  for (const [title, text, found] of questions) {
    const shown = found.slice(0, 5).map((each) => code(each.text.slice(0, 500)));
    if (found.length && !await dialog(title, [h('p', {}, text), ...shown, found.length > 5 && h('p', {}, `And ${count(found.length - 5)} more.`)],
      [['', 'Cancel', ''], ['yes', 'Run anyway', 'danger']])) return false;
  }
  return true;
}

// The sentence for a result without rows. For statements other than INSERT, UPDATE and DELETE the node repeats an earlier count.
function outcome(result, statement) {
  if (result.message) return result.message;
  const id = statement.first === 'INSERT' && result.rows_affected && result.last_insert_id ? `, last id ${result.last_insert_id}` : '';
  const done = statement.changesRows ? `${plural(result.rows_affected ?? 0, 'row')} changed${id}` : 'Done';
  return result.transaction?.state === 'open' ? `${done} in the open transaction` : done;
}

// The sentence for a statement whose effect was not kept, or ''.
function notKept(result) {
  const state = result.undone ? 'rolled back' : result.transaction?.state;
  if (state === 'unknown') return 'The commit was not confirmed: this statement may or may not have taken effect.';
  return state === 'rolled back' || state === 'failed' ? 'Rolled back: this statement has no effect.' : '';
}

export class SqlView {
  constructor() {
    this.typed = {}; // values of variables
    this.editor = new Editor({
      label: 'SQL', value: recall('rqlite-sql', 'SELECT name, type, sql\nFROM sqlite_schema\nORDER BY name;'), onchange: (text) => this.changed(text),
    });
    this.level = select('Read level', LEVELS, { value: '' });
    this.atomic = h('input', { type: 'checkbox', checked: true });
    this.atomicLabel = h('label', { title: 'All statements take effect, or none' }, this.atomic, ' All or nothing');
    this.runButton = h('button', { class: 'primary', title: 'Ctrl+Enter; with Shift: only the statement at the caret', onclick: () => this.run() }, 'Run');
    this.cancelButton = h('button', { hidden: true, title: 'Escape', onclick: () => this.stop?.abort() }, 'Cancel');
    this.state = h('span', { class: 'state muted', role: 'status' });
    this.variables = h('div', { class: 'variables', hidden: true });
    this.results = h('div', { class: 'results' }, h('p', { class: 'hint muted' }, h('kbd', {}, 'Ctrl'), ' ', h('kbd', {}, 'Enter'), ' runs the selection, or everything. ',
      h('kbd', {}, 'Ctrl'), ' ', h('kbd', {}, 'Space'), ' completes names.'));
    this.element = h('section', { class: 'sql', 'aria-label': 'SQL', onkeydown: (event) => this.key(event) }, h('h1', { class: 'offscreen' }, 'SQL'), this.editor.element, this.variables,
      h('div', { class: 'bar' }, this.runButton, this.cancelButton, h('button', { onclick: () => this.explain() }, 'Plan'),
        this.level, this.atomicLabel, h('button', { onclick: () => this.history() }, 'History'), this.state), this.results);
    this.changed(this.editor.value);
    onTransaction(() => {
      this.changed(this.editor.value);
      if (!this.stop) this.redraw?.();
    });
  }

  show() {
    if (matchMedia('(pointer: fine)').matches) this.editor.area.focus();
  }

  key(event) {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      this.run(event.shiftKey);
    } else if (event.key === 'Escape') this.stop?.abort();
  }

  // ---- variables

  changed(text) {
    clearTimeout(this.saving);
    this.saving = setTimeout(() => keep('rqlite-sql', text.length > EDITOR_TEXT_MAX ? '' : text), 500);
    if (!this.variables) return;
    const found = text.length > 50000 ? [] : statements(text);
    this.atomicLabel.hidden = !isAtomic(found);
    const names = [...new Set(found.flatMap(({ variables }, n) => variables.map((each) => fieldName(each, n, found))))];
    if (names.join() === this.names) return;
    this.names = names.join();
    this.variables.hidden = names.length === 0;
    this.variables.replaceChildren(...names.map((each) => h('label', {}, h('code', {}, each), h('input', {
      value: this.typed[each] ?? '', placeholder: "5, text, 'text', null", autocomplete: 'off', spellcheck: 'false',
      oninput: (event) => { this.typed[each] = event.target.value; },
    }))));
  }

  // Statements of the editor as the API takes them: with their parameters, if they have any.
  bound(list) {
    const all = list.some((each) => each.variables.length) ? statements(this.editor.value) : [];
    return list.map(({ text, variables, start }) => {
      if (!variables.length) return text;
      const n = all.findLastIndex((each) => each.start <= start);
      const values = []; // by slot, because the API takes no name such as $1. A name gets the next free one.
      for (const each of variables) values[positional(each) ? Number(each.slice(1)) - 1 : values.length] = parameter(this.typed[fieldName(each, n, all)] ?? '');
      return [text, ...Array.from(values, (value) => value ?? null)];
    });
  }

  // ---- running

  chosen(atCaret) {
    const { value, selection, area } = this.editor;
    if (atCaret) return [statementAt(value, area.selectionStart)].filter(Boolean);
    return selection ? selected(value, ...selection) : statements(value);
  }

  async run(atCaret = false) {
    const list = this.chosen(atCaret);
    if (!list.length || this.stop) return;
    const refused = refusal(list);
    if (!refused && !await confirmed(list)) return;
    const body = this.bound(list);
    await this.busy(async (signal, since) => {
      if (refused) throw new ApiError(0, `${refused} Nothing was run.`);
      let drawn = 0;
      const answer = await runScript(list, body, {
        level: this.level.value, atomic: this.atomic.checked, signal, rowsMax: ROWS_MAX,
        progress: (results) => {
          if (performance.now() - drawn < 200) return;
          drawn = performance.now();
          this.state.textContent = `${plural(results.reduce((sum, each) => sum + (each?.rows.length ?? 0), 0), 'row')} so far`;
        },
      });
      this.present(answer.whole ? [] : list, answer, (performance.now() - since) / 1000, body);
      const failed = answer.results.some((each) => each.error);
      this.remember(list.map((each) => each.text).join(';\n'), failed);
      if (!list.every((each) => each.reads)) readSchema().catch(() => {});
    });
  }

  async busy(work) {
    this.stop = new AbortController();
    this.redraw = null;
    const since = performance.now();
    const slow = setTimeout(() => { this.cancelButton.hidden = false; this.state.textContent = 'Running…'; }, 150);
    this.runButton.disabled = true;
    try {
      await work(this.stop.signal, since);
    } catch (error) {
      if (error.name === 'AbortError') {
        this.state.textContent = 'Canceled. A write may have taken effect.';
        this.results.replaceChildren();
      } else {
        this.state.textContent = '';
        this.results.replaceChildren(h('p', { class: 'error', role: 'alert' }, error.message));
        if (!(error instanceof ApiError)) throw error;
      }
    } finally {
      clearTimeout(slow);
      this.stop = null;
      this.runButton.disabled = false;
      this.cancelButton.hidden = true;
    }
  }

  async explain() {
    const [statement] = this.chosen(!this.editor.selection);
    if (!statement || this.stop) return;
    await this.busy(async (signal) => {
      const text = statement.first === 'EXPLAIN' ? statement.text : `EXPLAIN QUERY PLAN ${statement.text}`;
      const { results: [result] } = await run('query', this.bound([{ ...statement, text }]), { level: 'none', signal });
      if (result.error) throw new ApiError(200, result.error);
      this.state.textContent = '';
      this.results.replaceChildren(h('h2', {}, 'Query plan'), planTree(result.rows));
    });
  }

  // ---- results

  present(list, { results, phases, served, cut }, elapsed, body) {
    const times = phases ? Object.entries(phases).map(([phase, time]) => `${phase} ${seconds(time)}`).join(' · ') : '';
    this.state.textContent = cut ? `Stopped after more than ${count(ROWS_MAX)} rows` : `${seconds(phases?.total ?? elapsed)}`;
    this.state.title = [times, served && `answered by ${served}`].filter(Boolean).join('\n');
    const panels = results.map((result, n) => () => this.panel(result, { list, n, times, cut: cut && n === results.length - 1, body }));
    const place = h('div', { class: 'panel', role: panels.length > 1 ? 'tabpanel' : undefined });
    const open = (n) => {
      tabs.forEach((tab, i) => { tab.setAttribute('aria-selected', String(i === n)); tab.tabIndex = i === n ? 0 : -1; });
      this.redraw = () => place.replaceChildren(...panels[n]());
      this.redraw();
    };
    const tabs = results.length < 2 ? [] : results.map((result, n) => h('button', {
      role: 'tab', class: result.error ? 'failed' : '', title: list[n]?.text.slice(0, 300), onclick: () => open(n),
      onkeydown: (event) => {
        const to = n + ({ ArrowRight: 1, ArrowLeft: -1 }[event.key] ?? 0);
        if (to !== n && tabs[to]) { open(to); tabs[to].focus(); }
      },
    }, `${n + 1} `, h('span', {}, list[n]?.text.replace(/\s+/g, ' ').slice(0, 24) ?? '')));
    this.results.replaceChildren(...(tabs.length ? [h('div', { role: 'tablist', class: 'tabs', 'aria-label': 'Results' }, tabs)] : []), place);
    const failed = results.findIndex((each) => each.error);
    if (results.length) open(failed >= 0 ? failed : results.length - 1);
  }

  panel(result, { list, n, times, cut, body }) {
    if (result.unread) return [h('p', { class: 'done' }, 'This result is not shown, because a later one is too large for the page.')];
    if (result.error) return [h('p', { class: 'error', role: 'alert' }, result.error), list[n] && h('pre', { class: 'muted' }, list[n].text.slice(0, 2000))];
    const lost = !list[n]?.reads && !result.message && notKept(result);
    if (lost) return [h('p', { class: 'done' }, lost)];
    if (!result.columns) return [h('p', { class: 'done' }, outcome(result, list[n]), h('small', { class: 'muted' }, times))];
    const { columns, types, rows } = result;
    const grid = new Grid({
      label: `Result, ${plural(rows.length, 'row')}`, columns: columns.map((each, i) => ({ name: each, type: types?.[i] })), rows,
      onsort: (column, down) => grid.show({ rows: sorted(rows, column, down).map((i) => rows[i]), sort: { column, down } }),
      onopen: (r, c) => showValue(columns[c], grid.rows[r][c]),
    });
    const place = h('div', { class: 'fill' }, grid.element);
    const chart = ofResult(result);
    const toggle = chart && h('button', {
      'aria-pressed': 'false', onclick: (event) => {
        const on = event.target.getAttribute('aria-pressed') === 'false';
        event.target.setAttribute('aria-pressed', String(on));
        place.replaceChildren(on ? chart : grid.element);
      },
    }, 'Chart');
    const problem = h('p', { class: 'error', role: 'alert', hidden: true });
    const file = (kind) => h('button', {
      onclick: async ({ target }) => {
        target.disabled = problem.hidden = true;
        try {
          downloadResult(kind, cut ? await this.readAll(list[n], body[n]) : result);
        } catch (error) {
          Object.assign(problem, { hidden: false, textContent: `No file was saved. ${error.message}` });
        }
        target.disabled = false;
      },
    }, kind);
    return [h('div', { class: 'bar' }, h('span', {}, `${cut ? 'First ' : ''}${plural(rows.length, 'row')}`), h('small', { class: 'muted' }, times), h('span', { class: 'gap' }),
      guardOption(), toggle, file('CSV'), file('JSON')), problem, place];
  }

  // Runs a query again whose rows did not fit the page.
  async readAll(statement, bound) {
    if (!statement.reads) throw new Error('The page has only the first rows, and it does not repeat a statement that writes. Read the rows with a SELECT.');
    tell('Reading all rows…');
    const { results: [all] } = await run('query', [bound], { level: this.level.value });
    if (all.error) throw new ApiError(200, all.error);
    return all;
  }

  // ---- history

  remember(sql, failed) {
    if (sql.length > HISTORY_TEXT_MAX) return;
    const list = recall('rqlite-history', []).filter((each) => each.sql !== sql);
    keep('rqlite-history', [{ sql, at: Date.now(), failed }, ...list].slice(0, HISTORY_MAX));
  }

  history() {
    const list = recall('rqlite-history', []);
    const items = h('ul', { class: 'history' });
    const fill = (word) => items.replaceChildren(...list.filter((each) => each.sql.toLowerCase().includes(word)).map((each) => h('li', {}, h('button', {
      type: 'button', onclick: () => { this.editor.value = each.sql; items.closest('dialog').close(); this.editor.area.focus(); },
    }, h('code', {}, each.sql.slice(0, 400)), h('small', { class: each.failed ? 'failed' : 'muted' }, `${new Date(each.at).toLocaleString()}${each.failed ? ' · failed' : ''}`)))));
    fill('');
    return dialog('History', list.length ? [h('input', {
      type: 'search', placeholder: 'Search', 'aria-label': 'Search the history', autofocus: true, oninput: (event) => fill(event.target.value.toLowerCase()),
    }), items] : h('p', { class: 'muted' }, 'Statements that you run are listed here. They are kept in this browser only.'),
    list.length ? [['clear', 'Clear', ''], ['', 'Close', 'primary']] : undefined, () => { keep('rqlite-history', []); });
  }
}

