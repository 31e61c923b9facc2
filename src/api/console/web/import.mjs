// import — the dialog that sends a file to POST /db/import (docs/reference/import.md). Only the node reads the file.
import { ApiError, failure, newKey, received, repeated, request, requestOnce } from './api.mjs';
import { code } from './code.mjs';
import { count, dialog, h, plural, select, tell } from './dom.mjs';
import { parse } from './json.mjs';
import { schema } from './schema.mjs';
import { full } from './stored.mjs';
import { refuseInTransaction } from './transaction.mjs';

const PREVIEW_BYTES_MAX = 16e6; // a preview sends the whole file
const CANCEL_PAUSE_MS = 100;
const TYPE = 'application/octet-stream';

// ---- options

const choice = (...values) => values.map((each) => [each, each]);

// The name of the parameter, its meaning, and for a list its values, or for a text an example. The node's errors name it as --name.
const OPTIONS = [
  ['encoding', 'Encoding', 'UTF-8, or as windows-1252'],
  ['format', 'Format', choice('csv', 'json'), '--csv, --json'],
  ['separator', 'Separator', choice('comma', 'semicolon', 'tab', 'space', '|', ':', 'none'), '--separator, --tsv'],
  ['quotes', 'Quotes enclose fields', choice('on', 'off')],
  ['header', 'Line of the header', 'automatic'],
  ['columns', 'Names of the fields', 'from the header, or as a,,c'],
  ['null', 'Field that means NULL', 'NULL'],
  ['decimal', 'Decimal mark', [['comma', 'comma: 1.234,50'], ['point', 'point: 1,234.50']]],
  ['dates', 'Convert dates', [['dmy', 'dmy: 31.12.2026'], ['mdy', 'mdy: 12/31/2026'], ['ymd', 'ymd: 2026/12/31']]],
  ['batch', 'Rows per transaction', 'all, or as 100000'],
  ['after', 'Rows to leave out', '0'],
  ['keep_text', 'Store as text what does not fit its column'],
  ['raw', 'Keep the guard ‵ at the start of a field'],
];

function optionLabel([name, title, values, flag = `--${name.replace('_', '-')}`]) {
  const caption = h('span', {}, title, ' ', h('code', { class: 'muted' }, flag));
  if (!values) return h('label', { class: 'check' }, h('input', { type: 'checkbox', name }), ' ', caption);
  return h('label', {}, caption, Array.isArray(values) ? select(title, [['', 'not set'], ...values], { name })
    : h('input', { name, placeholder: values, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false' }));
}

// ---- requests

// The last line of a response, which is the result. progress(line) gets the others.
async function resultOf(response, progress, signal) {
  if (!response.ok && !response.headers.get('Content-Type')?.includes('json')) throw await failure(response);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const { value, done } = await received(reader.read(), signal);
    if (done && rest.startsWith('{"error"')) return parse(rest);
    if (done) throw response.ok ? new ApiError(0, 'The connection ended before the result.', true) : await failure(response);
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines.map(parse)) {
      if (!line.phase) return line;
      progress?.(line);
    }
  }
}

// Behind a balancer, the request may need several attempts to reach the node that runs the import.
async function cancelAtNode(key, isRunning) {
  while (isRunning() && !await request('DELETE', '/db/import', { key }).then((response) => response.ok, () => false)) {
    await new Promise((resolve) => { setTimeout(resolve, CANCEL_PAUSE_MS); });
  }
}

// Resolves to the result, which may have an error. Sending it again with the same `run` imports only what is missing. That has the key, and
// the rows that are confirmed, because the cluster keeps only the keys of the latest batches.
async function send(file, parameters, run, job) {
  const { key } = run;
  const query = new URLSearchParams(parameters);
  if (run.imported) query.set('after', run.imported);
  let isRunning = true;
  const stop = () => {
    cancelAtNode(key, () => isRunning);
    return true; // the result says whether it was too late
  };
  const progress = ({ phase, done, total, imported }) => {
    run.imported = imported;
    job.report(phase === 'checking' ? 'Checking the file…' : `Inserting: ${count(done)} of ${plural(total, 'row')}`, done / total);
  };
  job.report('Sending the file…');
  try {
    return await resultOf(await requestOnce('POST', `/db/import?${query}&progress`, { body: file, type: TYPE, key, job, stop }), progress);
  } finally {
    isRunning = false;
  }
}

// ---- the dialog

function previewParts({ columns = [], sample = [], rows, create }) {
  const table = h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, columns.map((each) => h('th', { scope: 'col' }, each)))),
    h('tbody', {}, sample.map((row) => h('tr', {}, row.map((value) => h('td', { class: value === null && 'muted' }, full(value ?? 'NULL')))))));
  return [h('p', {}, `The file has ${plural(rows, 'row')}.`), sample.length > 0 && h('div', { class: 'scroll', tabindex: '0' }, table), create && code(create)].filter(Boolean);
}

class ImportForm {
  #previewing = new AbortController();
  #doubt = null; // {input, run} of an attempt whose outcome is unknown

  constructor(table) {
    this.file = h('input', { type: 'file', accept: '.csv,.tsv,.txt,.json,.jsonl,.ndjson,.gz', 'aria-label': 'File', autofocus: true, onchange: () => this.#fileChosen() });
    this.target = h('input', { name: 'table', value: table?.name ?? '', list: 'import-tables', autocomplete: 'off', spellcheck: 'false', oninput: () => this.#targetChanged() });
    this.create = h('input', { type: 'checkbox', name: 'create' });
    this.options = h('details', {}, h('summary', {}, 'Options'), h('div', { class: 'options' }, OPTIONS.map(optionLabel)));
    this.after = this.options.querySelector('[name=after]');
    this.place = h('div', { class: 'import' });
    this.element = h('div', {
      class: 'import',
      oninput: ({ target }) => target.matches('input[name]') && this.#preview(),
      onchange: ({ target }) => target.matches('select') && this.#preview(),
    },
      h('label', {}, 'CSV, TSV or JSON, also compressed with gzip', this.file), h('label', {}, 'Into table', this.target),
      h('datalist', { id: 'import-tables' }, schema.names.map((each) => h('option', { value: each }))),
      h('label', { class: 'check' }, this.create, ' Create the table ', h('code', { class: 'muted' }, '--create')), this.place, this.options);
    this.changed = ''; // the table that has got rows, or may have
    this.continuedName = ''; // of the file whose imported rows are in the field `after`
    this.rows = 0; // that the last attempt has imported
  }

  get #existing() { return schema.names.find((each) => each.toLowerCase() === this.target.value.toLowerCase()); }

  get #parameters() {
    const given = [...this.element.querySelectorAll('[name]')].filter((each) => (each.type === 'checkbox' ? each.checked : each.value !== ''));
    return String(new URLSearchParams([['name', this.file.files[0].name], ...given.map((each) => [each.name, each.type === 'checkbox' ? '' : each.value])]));
  }

  #fileChosen() {
    if (!this.target.value && this.file.files.length) {
      this.target.value = this.file.files[0].name.replace(/(\.\w+)?(\.gz)?$/i, '').replace(/[^\p{L}\p{N}]+/gu, '_');
      this.#targetChanged();
    }
    this.#preview();
  }

  #targetChanged() {
    this.create.checked = !this.#existing;
    this.after.value = '';
  }

  #explained(error) {
    if (/--\w/.test(error)) this.options.open = true;
    return error;
  }

  #show(...parts) {
    this.place.replaceChildren(...parts);
    this.place.ariaBusy = 'false';
  }

  async #preview() {
    const [file] = this.file.files;
    this.endPreview();
    const { signal } = this.#previewing = new AbortController();
    if (!file || !this.target.value) return this.#show();
    if (file.size > PREVIEW_BYTES_MAX) return this.#show(h('p', { class: 'muted' }, 'The file is too large for a preview. It is checked before anything is written.'));
    this.place.ariaBusy = 'true'; // the last preview stays, so that the options do not move
    await new Promise((resolve) => { setTimeout(resolve, 200); }); // for the next letter
    const result = await request('POST', `/db/import?${this.#parameters}&dry_run`, { body: file, type: TYPE, signal })
      .then((response) => resultOf(response, null, signal)).catch((error) => ({ error: error.message }));
    if (signal.aborted) return undefined;
    return result.error ? this.#show(h('p', { class: 'error', role: 'alert' }, this.#explained(result.error))) : this.#show(...previewParts(result));
  }

  endPreview() { this.#previewing.abort(); }

  // As the check of dialog().
  async submit(job) {
    const [file] = this.file.files;
    if (!file || !this.target.value) return 'Choose a file and a table.';
    if (Number(this.after.value) > 0 && this.continuedName && this.continuedName !== file.name) {
      const earlier = this.continuedName;
      this.continuedName = file.name;
      return `This file is not ${earlier}. If it is a corrected copy, click Import again to leave out its first ${plural(Number(this.after.value), 'row')}. Otherwise empty the field --after.`;
    }
    refuseInTransaction();
    this.endPreview();
    this.#show();
    const parameters = this.#parameters;
    const input = [parameters, file.size, file.lastModified].join();
    if (this.#doubt?.input !== input) this.#doubt = null;
    const run = this.#doubt?.run ?? { key: newKey(), imported: 0 };
    const attempt = () => send(file, parameters, run, job).catch((error) => {
      if (error.inDoubt) this.#doubt = { input, run };
      throw error;
    });
    const result = await repeated(attempt).catch((error) => {
      if (!this.#doubt) throw error;
      return { error: error.name === 'AbortError' ? 'The connection broke' : error.message };
    });
    if (result.in_doubt) this.#doubt = { input, run };
    else if (result.code === 'INVALID') this.#doubt = null; // an earlier attempt cannot have come further in this file
    this.rows = result.imported - Number(this.after.value);
    if (!result.error || this.#doubt || this.rows > 0) this.changed = this.#existing ?? this.target.value;
    return result.error ? this.#problemOf(result, job) : '';
  }

  #problemOf({ error, code: errorCode, imported }, job) {
    const cause = this.#explained(error).replace(/\.?$/, '.');
    if (this.#doubt) return `${cause} It is unknown how many rows were imported. Click Import again with the same file and options: no row is imported twice.`;
    if (!imported) {
      if (errorCode === 'ABORTED') job.signal.throwIfAborted();
      return `${cause} Nothing was imported.`;
    }
    this.after.value = imported;
    this.continuedName = this.file.files[0].name;
    this.options.open = true;
    return `${cause} The first ${plural(imported, 'row')} of the file are in the table. Import continues after them; if you correct the file, choose it again.`;
  }
}

// table: the one that is open, or undefined. Resolves to the name of the table that got rows, or ''.
export async function importFile(table) {
  const form = new ImportForm(table);
  const done = await dialog('Import a file', form.element, [['', 'Cancel', ''], ['yes', 'Import', 'primary']], (_, job) => form.submit(job));
  form.endPreview();
  if (done) tell(`${plural(form.rows, 'row')} imported`);
  return form.changed;
}
