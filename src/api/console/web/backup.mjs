// backup — downloads and loads a database, or all databases as one tar file (POSIX ustar) with the files of the shell's `.backup --all`.
//
// The content of a database is only ever a Blob, which the browser moves to its disk when it is large.
import { failure, received, request, text } from './api.mjs';

const LIST = 'databases.json';
const BLOCK = 512;
const LIMITS = ['size', 'statement_timeout', 'transactions', 'requests'];
const MAGIC = 'SQLite format 3';
const padded = (size) => Math.ceil(size / BLOCK) * BLOCK;
const get = async (path) => JSON.parse(await text('GET', path));

// ---- tar

function tarParts(name, blob) {
  const head = new Uint8Array(BLOCK);
  const put = (at, value) => head.set(new TextEncoder().encode(value), at);
  const octal = (value, digits) => value.toString(8).padStart(digits, '0');
  if (blob.size >= 8 ** 11) throw new Error('It has more than 8 GB: use .backup --all in the shell.');
  put(0, name);
  put(100, ['0000644', '0000000', '0000000', octal(blob.size, 11), octal(Math.floor(Date.now() / 1000), 11), '        0'].join('\0'));
  put(257, 'ustar\x0000');
  put(148, `${octal(head.reduce((sum, byte) => sum + byte, 0), 6)}\0`);
  return [head, blob, new Uint8Array(padded(blob.size) - blob.size)];
}

export const isTar = async (file) => await file.slice(257, 262).text() === 'ustar' && await file.slice(0, MAGIC.length).text() !== MAGIC;

// Returns a Map from names without their folder to Blobs. It ends before a header that is damaged.
async function tarFiles(tar) {
  const files = new Map();
  for (let at = 0; ;) {
    const [name, digits] = await Promise.all([tar.slice(at, at + 100).text(), tar.slice(at + 124, at + 136).text()]);
    const size = parseInt(digits, 8);
    if (!(size >= 0)) return files;
    files.set(name.split('\0')[0].split('/').at(-1), tar.slice(at + BLOCK, at + BLOCK + size));
    at += BLOCK + padded(size);
  }
}

// ---- backup

// A proxy can make an incomplete response look complete (https://sqlite.org/fileformat2.html §1.3).
async function isWholeDatabase(blob) {
  if (blob.size < BLOCK || await blob.slice(0, MAGIC.length).text() !== MAGIC) return false;
  const head = new DataView(await blob.slice(0, 100).arrayBuffer());
  return blob.size === head.getUint16(16) * head.getUint32(28);
}

async function listAll() {
  const all = [];
  for (let after = ''; after !== undefined;) {
    const page = await get(`/databases?limit=10000&after=${after}`);
    all.push(...page.databases.filter((each) => !each.incomplete));
    after = page.next;
  }
  return all;
}

// parameters: of /db/backup. job: as in job.mjs.
export async function readBackup(name, parameters, job) {
  job.step();
  const response = await request('GET', `/databases/${name}/db/backup?${parameters}`, { signal: job.signal });
  if (!response.ok) throw await failure(response);
  const blob = await received(response.blob(), job.signal);
  if (parameters !== 'fmt=sql' && !await isWholeDatabase(blob)) throw new Error('The response is incomplete.');
  return blob;
}

// Returns the tar file of all databases that this user can see; throws unless it has each.
export async function saveAll(folder, job) {
  job.step();
  const all = await listAll();
  const parts = [];
  const databases = [];
  for (const { name, id } of all) {
    job.report(`Reading ${name}, ${databases.length + 1} of ${all.length}…`, databases.length / all.length);
    try {
      const blob = await readBackup(name, 'fmt=delete', job);
      const { id: idNow, limits, settings, path } = await get(`/databases/${name}`);
      if (idNow !== id || !settings) throw new Error('It was replaced meanwhile, or its settings cannot be read now.');
      parts.push(...tarParts(`${folder}/${name}.sqlite`, blob));
      databases.push({ name, size: blob.size, limits, settings, path });
    } catch (error) {
      job.signal.throwIfAborted();
      throw new Error(`Nothing was saved, because of the database ${name}: ${error.message}`);
    }
  }
  job.signal.throwIfAborted();
  return new Blob([...parts, ...tarParts(`${folder}/${LIST}`, new Blob([JSON.stringify({ databases })])), new Uint8Array(2 * BLOCK)]);
}

// ---- restore

async function send(method, path, body, job) {
  const options = body instanceof Blob ? { body, type: 'application/octet-stream' } : { body: JSON.stringify(body), type: 'application/json' };
  const answer = JSON.parse(await text(method, path, { ...options, job }));
  const ofStatement = answer.results?.find((each) => each.error)?.error;
  if (answer.error) throw new Error(answer.error);
  if (ofStatement) throw new Error(`${ofStatement}\nThe SQL has stopped there. What it has committed before that statement is kept.`);
}

export const load = (name, file, job) => send('POST', `/databases/${name}/db/load`, file, job);

// Limits and settings are sent only if they differ, because the user may lack the permission.
async function restoreOne({ name, size, limits, settings = {}, path: mounted }, blob, job) {
  const path = `/databases/${name}`;
  const old = await get(path).catch((error) => { if (error.status !== 404) throw error; });
  const exceeds = size >= old?.limits.size + 4096; // a database can be larger than its limit, which a load would not accept
  if (exceeds) await send('PATCH', path, { limits: { size } });
  try {
    await (old ? load(name, blob, job) : send('PUT', path, blob, job));
  } finally {
    if (exceeds) await send('PATCH', path, { limits: { size: old.limits.size } });
  }
  const now = await get(path);
  if (mounted && mounted !== now.path) await send('PATCH', `${path}?path=${encodeURIComponent(mounted)}`, {});
  if (limits && LIMITS.some((key) => limits[key] !== now.limits[key])) await send('PATCH', path, { limits: Object.fromEntries(LIMITS.map((key) => [key, limits[key] ?? null])) });
  const changed = Object.entries(settings).filter(([key, value]) => value !== now.settings?.[key]).map((each) => each.join('=')).join();
  if (changed) await send('POST', `${path}/db/execute`, [`PRAGMA rqlite_settings='${changed.replaceAll("'", "''")}'`]);
}

export const namesIn = async (tar) => JSON.parse(await (await tarFiles(tar)).get(LIST).text()).databases.map((each) => each.name);

// Returns the number of databases. It changes nothing if a file is missing, and stops at the first failure.
export async function restoreAll(tar, job) {
  job.step();
  const files = await tarFiles(tar);
  if (!files.has(LIST)) throw new Error(`This is not a complete backup of all databases: it has no ${LIST}.`);
  const { databases, format = 1 } = JSON.parse(await files.get(LIST).text());
  if (format > 1) throw new Error('Nothing was restored: this backup was written by a newer release. Use that release or a later one.');
  for (const { name, size } of databases) {
    const blob = /^[a-z0-9_-]+$/.test(name) && files.get(`${name}.sqlite`);
    if (!blob || blob.size !== size || !await isWholeDatabase(blob)) throw new Error(`Nothing was restored: ${name}.sqlite is missing or incomplete.`);
  }
  databases.sort((a, b) => (a.name === 'default') - (b.name === 'default')); // a node cannot close `default` to get memory for the others
  for (const [i, each] of databases.entries()) {
    job.report(`Restoring ${each.name}, ${i + 1} of ${databases.length}…`, i / databases.length);
    await restoreOne(each, files.get(`${each.name}.sqlite`), job).catch((error) => {
      const isCanceled = error.name === 'AbortError';
      if (isCanceled && i === 0) throw error;
      throw new Error(`Only ${i} of ${databases.length} databases were restored. ${isCanceled ? `Canceled before ${each.name}.` : `${each.name}: ${error.message}`}`);
    });
  }
  return databases.length;
}
