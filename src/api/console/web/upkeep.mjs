// upkeep — the dialogs for backups, restores and snapshots.
import { database, json, session, text } from './api.mjs';
import { isTar, load, namesIn, readBackup, restoreAll, saveAll } from './backup.mjs';
import { dialog, download, h, plural, select, tell } from './dom.mjs';
import { refresh } from './monitor.mjs';
import { readSchema } from './schema.mjs';

const CANCEL = ['', 'Cancel', ''];

/**
 * @param {string} name  of a database
 * @param {'' | 'offered' | 'preferred'} all  whether the user can choose all databases instead
 */
export function backUp(name, all = '') {
  const formats = [...(all ? [['tar', 'All databases: SQLite files in a tar file']] : []), ['sqlite', `${name}: SQLite file`], ['sql', `${name}: SQL text`]];
  const choice = select('Format', formats, { value: all === 'preferred' ? 'tar' : 'sqlite' });
  const stamp = new Date().toISOString().slice(0, 16).replace(/[:T]/g, '-');
  return dialog('Download a backup?', [h('p', {}, 'The leader sends a consistent copy of a database. Reads and writes continue.'), h('label', {}, 'Format', choice)],
    [CANCEL, ['yes', 'Download', 'primary']], async (_, job) => {
      const format = choice.value;
      const stem = `${format === 'tar' ? 'backup' : name}-${stamp}`;
      job.report(`Reading ${name}…`);
      download(`${stem}.${format}`, await (format === 'tar' ? saveAll(stem, job) : readBackup(name, format === 'sql' ? 'fmt=sql' : '', job)));
    });
}

async function backUpAny() {
  const several = await json('/databases?limit=1&level=none').then((page) => Boolean(page.next), () => true);
  if (several) await backUp(session.database, database ? 'offered' : 'preferred');
  else await backUp(session.database);
}

async function backUpNow() {
  await dialog('Back up now?', h('p', {}, 'The leader stores the changes of all databases in the automatic backup. Reads and writes continue.'),
    [CANCEL, ['yes', 'Back up', 'primary']], async (_, job) => {
      tell(`The backup has all changes up to index ${JSON.parse(await text('POST', '/auto-backup', { job })).index}`);
    });
  refresh();
}

/**
 * Asks for a file and a confirmation, and reads the schema again afterwards.
 * @param {{title: string, effect: string, promise: string, accept?: string, targets?: (file: File) => Promise<string>}} words
 * @param {(file: File, job: import('./job.mjs').Job) => Promise<string>} work  as the check of dialog()
 */
async function askForBackup({ title, effect, promise, accept, targets }, work) {
  const names = h('p', { role: 'status' });
  const chosen = async () => { names.textContent = (targets && file.files?.length && await targets(file.files[0])) || ''; };
  const file = h('input', { type: 'file', accept, 'aria-label': 'File', onchange: chosen });
  const sure = h('input', { type: 'checkbox' });
  await dialog(title, [h('p', {}, effect), file, targets && names, h('label', { class: 'check' }, sure, ` ${promise}`)], [CANCEL, ['yes', 'Restore', 'danger']], (_, job) => {
    if (!file.files?.length) return 'Choose a file.';
    return sure.checked ? work(file.files[0], job) : 'Confirm that the present data may be replaced.';
  });
  readSchema().catch(() => {});
}

/** @param {string} name  of a database */
export function restore(name) {
  return askForBackup({
    title: `Restore the database ${name}`,
    effect: `A SQLite file replaces the whole database ${name} on all nodes: its present tables and rows are lost. Download a backup first. SQL text is executed on top of what is there.`,
    promise: `Replace ${name} with this file`,
  }, async (file, job) => {
    if (await isTar(file)) return 'This is a tar file: use "Restore all…".';
    job.report(`Restoring ${name}…`);
    await load(name, file, job);
    tell(`The database ${name} was restored`);
    return '';
  });
}

function restoreAny() {
  return askForBackup({
    title: 'Restore all databases',
    effect: 'Each database in the tar file is created or replaced, with its settings and limits. Its present tables and rows are lost. Other databases stay as they are.',
    promise: 'Replace the databases with those of this file',
    accept: '.tar',
    targets: (file) => namesIn(file).then((names) => `The file has: ${names.join(', ')}.`, () => ''),
  }, async (file, job) => {
    tell(`${plural(await restoreAll(file, job), 'database was', 'databases were')} restored`);
    return '';
  });
}

async function snapshot() {
  const done = await dialog('Take a snapshot?',
    h('p', {}, 'This node saves its database and deletes the part of the log that is no longer needed. It does so by itself, too; by hand it is useful before an upgrade. Reads and writes go on.'),
    [CANCEL, ['yes', 'Take snapshot', 'primary']], (_, job) => text('POST', '/snapshot', { job }).then(() => ''));
  if (done) tell('The snapshot is complete');
  refresh();
}

// The buttons for the cluster, and for the database of the page.
export function upkeepButtons() {
  const { may } = session;
  return h('div', { class: 'upkeep' },
    may.backup && h('button', { onclick: backUpAny }, 'Download backup…'),
    may.autoBackup && h('button', { onclick: backUpNow }, 'Back up now…'),
    may.load && h('button', { onclick: () => restore(session.database) }, 'Restore…'),
    may.load && may.choose && h('button', { onclick: restoreAny }, 'Restore all…'),
    may.snapshot && h('button', { onclick: snapshot }, 'Take snapshot…'));
}
