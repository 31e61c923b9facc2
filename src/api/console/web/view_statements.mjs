// view_statements — the costliest statements of the whole cluster, with their plans.
import { database, json, session, text } from './api.mjs';
import { spans } from './code.mjs';
import { count, dialog, h, plural, seconds, select } from './dom.mjs';
import { planTree } from './view_sql.mjs';

const ROWS = 25;
const MEASURES = [
  ['total_time', 'Total time', seconds], ['calls', 'Calls', count], ['p99_time', 'p99', seconds], ['wait_time', 'Waiting', seconds],
  ['rows_returned', 'Returned', count], ['rows_changed', 'Changed', count], ['scan_steps', 'Scanned', count], ['errors', 'Errors', count],
  ['conflicts', 'Conflicts', count],
];

// The plan is that of the text without values, with the present schema.
async function planOf(statement) {
  const { sql } = statement;
  if (!/^(SELECT|WITH|INSERT|REPLACE|UPDATE|DELETE)\b/i.test(sql)) return '';
  const body = JSON.stringify([[`EXPLAIN QUERY PLAN ${sql}`, ...Array.from(sql.matchAll(/\?/g), () => null)]]);
  const answer = JSON.parse(await text('POST', `/databases/${statement.database}/db/query?level=none&db_timeout=2s`, { body, type: 'application/json' }));
  const error = answer.error ?? answer.results[0].error;
  if (error) throw new Error(error);
  return answer.results[0].values?.length ? planTree(answer.results[0].values) : '';
}

const unansweredText = ({ unanswered }) => unanswered.map(({ node, error }) => `Node ${node} did not answer: ${error}.`).join(' ');

export class StatementsView {
  constructor() {
    const show = () => this.show();
    this.order = select('Order', MEASURES.map(([key, title]) => [key, `Order: ${title}`]), { onchange: show });
    const mayAll = session.may.allStatements;
    this.all = h('input', { type: 'checkbox', checked: mayAll && database === null, onchange: show });
    this.rows = h('tbody');
    this.state = h('p', { class: 'muted', role: 'status' });
    this.element = h('section', { class: 'cluster statements', 'aria-label': 'Statements' },
      h('div', { class: 'upkeep' }, this.order, mayAll && h('label', {}, this.all, ' All databases'), h('button', { onclick: show }, 'Refresh'),
        session.may.execute && h('button', { onclick: () => this.reset() }, 'Reset…')),
      this.state,
      h('div', { class: 'totals', tabindex: '0' }, h('table', { class: 'plain' },
        h('thead', {}, h('tr', {}, ['Statement', ...MEASURES.map(([, title]) => title)].map((title) => h('th', { scope: 'col' }, title)))), this.rows)));
  }

  get path() { return `/db/statements?limit=${ROWS}&order=${this.order.value}${this.all.checked ? '&all' : ''}`; }

  row(statement) {
    return h('tr', {},
      h('td', {}, this.all.checked && h('small', { class: 'muted' }, `${statement.database}: `), h('code', { class: 'code' }, spans(statement.sql)),
        statement.lacks_index && h('p', { class: 'failed' }, 'It probably lacks an index.')),
      MEASURES.map(([key, , format]) => h('td', {}, format(Number(statement[key])))));
  }

  async show() {
    const turn = {};
    this.turn = turn;
    try {
      const answer = await json(this.path);
      if (turn !== this.turn) return;
      const rows = answer.statements.map((each) => this.row(each));
      this.rows.replaceChildren(...rows);
      this.state.textContent = [rows.length ? 'Totals of all nodes, since their start or the last reset.' : 'No statement has run yet.', unansweredText(answer),
        answer.omitted_calls > 0 ? `There was no room for the statements of ${plural(answer.omitted_calls, 'call')}.` : ''].join(' ');
      for (let i = 0; i < rows.length && turn === this.turn; i++) {
        rows[i].firstChild.append(await planOf(answer.statements[i]).catch((error) => h('p', { class: 'muted' }, `No plan: ${error.message}`)));
      }
    } catch (error) {
      this.state.textContent = error.message;
    }
  }

  hide() { this.turn = null; }

  async reset() {
    await dialog('Reset the statistics?', h('p', {}, `All nodes delete the totals of ${this.all.checked ? 'all databases' : 'this database'}.`),
      [['', 'Cancel', ''], ['reset', 'Reset', 'danger']], async () => unansweredText(JSON.parse(await text('DELETE', this.path))));
    this.show();
  }
}
