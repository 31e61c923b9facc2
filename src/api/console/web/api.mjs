// api — requests to this node, by its documented HTTP API.
//
// The password is kept in sessionStorage and added to each request here. The browser's own store of passwords is not used
// (credentials: 'omit'): it would add them to requests that other sites cause, too.
import { ResultReader, parse, stringify } from './json.mjs';

const KEY = 'rqlite-authorization';
const store = globalThis.sessionStorage;

// The address chooses the database, so a page has the same one until it is loaded again. null: the user's default.
export const database = new URLSearchParams(globalThis.location?.search).get('database');
// A browser would resolve the name "..", so all but the valid characters become one that the node refuses.
export const located = (path) => (database !== null && path.startsWith('/db/') ? `/databases/${database.replace(/[^\w-]/g, '!')}${path}` : path);

export class ApiError extends Error {
  constructor(status, text) {
    super(text);
    this.status = status; // 0: no answer
  }
}

export const session = { // what is known of the server and the user
  guarded: false, // the server has a credentials file
  user: '',
  may: {}, // permission → boolean
};

export function signIn(user, password) {
  const text = String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`));
  store.setItem(KEY, `Basic ${btoa(text)}`);
}
export const signOut = () => store.removeItem(KEY);
export const signedIn = () => store.getItem(KEY) !== null;

export async function request(method, path, { body, type, signal, keepalive, key } = {}) {
  const headers = { 'X-Rqlite-Console': '1' }; // behind a proxy, the node cannot tell that this origin is its own
  if (signedIn()) headers.Authorization = store.getItem(KEY);
  if (type) headers['Content-Type'] = type;
  if (key) headers['Idempotency-Key'] = key;
  let response;
  try {
    response = await fetch(located(path), { method, headers, body, signal, keepalive, credentials: 'omit', cache: 'no-store' });
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    throw new ApiError(0, 'This node does not answer.');
  }
  session.guarded = response.headers.has('WWW-Authenticate') || response.headers.has('Access-Control-Allow-Credentials');
  return response;
}

// The text of an answer; a status that is no success is an ApiError.
export async function text(method, path, options) {
  const response = await request(method, path, options);
  const answer = await response.text();
  if (!response.ok) throw failure(response.status, answer);
  return answer;
}
export const json = async (path) => parse(await text('GET', path));

function failure(status, answer) {
  const error = /^\{("results":.*)?"error":/.test(answer) && parse(answer).error;
  return new ApiError(status, error || answer.trim() || { 401: 'You have no permission for this.', 503: 'The node is not ready.' }[status]
    || `The node answered with status ${status}.`);
}

// What this user may do. HEAD is no method of these endpoints, and the permission is checked first: 401 without it, else 405.
const PROBES = {
  ui: '/console/', query: '/db/query', execute: '/db/execute', backup: '/db/backup', load: '/db/load', statements: '/db/statements', snapshot: '/snapshot',
  remove: '/remove', status: '/status', leader: '/leader', databases: '/databases/default', autoBackup: '/auto-backup',
};
export async function learnPermissions() {
  const names = Object.keys(PROBES);
  const allowed = session.guarded
    ? await Promise.all(names.map(async (each) => (await request('HEAD', PROBES[each])).status !== 401)) : names.map(() => true);
  names.forEach((each, i) => { session.may[each] = allowed[i]; });
  const bytes = Uint8Array.from(atob(store.getItem(KEY)?.slice(6) ?? ''), (c) => c.charCodeAt(0));
  session.user = new TextDecoder().decode(bytes).split(':', 1)[0];
}

// Run statements: texts, or arrays of a text and its parameters.
//   endpoint  'query', 'execute', 'request', or 'transaction/ID'
//   options   level, transaction, signal, key; limit: of the time a statement runs, as '2s'; rowsMax: stop reading after so many rows; progress(results): rows have arrived
// Returns {results, phases, served, cut}. Each result has columns, types, rows, error, rows_affected, last_insert_id, time, as the API names them.
export async function run(endpoint, list, { level, transaction, signal, key, limit, rowsMax = Infinity, progress } = {}) {
  const flags = ['timings', 'phases', 'blob_array', 'exact_blobs', limit && `db_timeout=${limit}`, level && `level=${level}`, transaction && 'transaction'].filter(Boolean).join('&');
  const stop = new AbortController();
  signal?.addEventListener('abort', () => stop.abort());
  const response = await request('POST', `/db/${endpoint}?${flags}`, { body: stringify(list), type: 'application/json', signal: stop.signal, key });
  if (!response.ok) throw failure(response.status, await response.text());
  const results = [];
  let count = 0;
  const reader = new ResultReader({
    begin: (n, head) => { results[n] = { ...head, rows: [] }; },
    rows: (n, rows) => {
      for (const row of rows) results[n].rows.push(row);
      count += rows.length;
    },
  });
  const body = response.body.getReader();
  const decoder = new TextDecoder();
  for (;;) {
    let part;
    try {
      part = await body.read();
    } catch (error) {
      if (error.name === 'AbortError') throw error;
      throw new ApiError(0, 'The connection ended before the answer was complete.');
    }
    if (part.done) break;
    reader.feed(decoder.decode(part.value, { stream: true }));
    if (count > rowsMax) {
      stop.abort(); // the node ends the query
      return { results: Array.from(results, (each) => each ?? { unread: true }), cut: true };
    }
    if (count > 0) progress?.(results);
  }
  const answer = reader.end();
  if (answer.error) throw new ApiError(200, answer.error);
  answer.results = (answer.results ?? []).map((each, n) => ({ ...each, values: undefined, rows: results[n]?.rows ?? [] }));
  return { ...answer, served: response.headers.get('X-Rqlite-Served-By') };
}

// Rows of queries that this page needs itself. {optional: text} may fail, and then has no rows. options: those of run().
export async function query(queries, options) {
  const answer = await run('query', queries.map((each) => each.optional ?? each), options);
  answer.results.forEach((result, i) => { if (result.error && !queries[i].optional) throw new ApiError(200, result.error); });
  return answer.results.map((result) => result.rows);
}
