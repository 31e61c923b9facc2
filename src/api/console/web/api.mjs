// api — requests to this node, by its documented HTTP API.
//
// The password is kept in sessionStorage and added to each request here. The browser's own store of passwords is not used
// (credentials: 'omit'): it would add them to requests that other sites cause, too.
//
// A browser silently repeats a request if its connection breaks before the response. So each write has an idempotency key if its endpoint
// takes one, and otherwise a ticket that is valid for one request (reference/console.md, "Endpoints of the page").
import { ResultReader, parse, stringify } from './json.mjs';
import { whileReachable } from './reach.mjs';

const KEY = 'rqlite-authorization';
const ATTEMPTS = 3; // of a write with a key
const TICKET_ATTEMPTS = 30; // to reach a certain node through a balancer
const store = globalThis.sessionStorage;

// The address chooses the database, so a page has the same one until it is loaded again. null: the user's default.
export const database = new URLSearchParams(globalThis.location?.search).get('database');
// A browser would resolve the name "..", so all but the valid characters become one that the node refuses.
const inPath = (name) => name.replace(/[^\w-]/g, '!');
export const located = (path) => (database !== null && path.startsWith('/db/') ? `/databases/${inPath(database)}${path}` : path);

export class ApiError extends Error {
  constructor(status, text, inDoubt = false) {
    super(text);
    this.status = status; // 0: no answer
    this.inDoubt = inDoubt; // if the request was a write, it may have taken effect
  }
}

// ---- the user

export const session = { // what is known of the server and the user
  guarded: false, // the server has a credentials file
  user: '',
  database: '', // the name of the one that this page uses
  may: /** @type {Record<string, boolean>} */ ({}), // in the cluster and in that database; api_console_access.c names the actions
};

const basic = (user, password) => `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
export const setCredentials = (user, password) => store.setItem(KEY, basic(user, password));
export const signedIn = () => store.getItem(KEY) !== null;

// A request that gets the status 401 waits for this listener, and is sent again if that has changed the credentials.
let refused = () => {};
export const onRefusal = (listener) => { refused = listener; };

// Resolves to null if the credentials are wrong, or lack the permission "ui".
const access = (names, authorization = store.getItem(KEY)) => text('GET', `/console/access/${names.map(inPath).join()}`, { authorization }).then(JSON.parse, (error) => {
  if (error.status !== 401) throw error;
  return null;
});

/** @type {(user?: string, password?: string) => Promise<boolean>} Without arguments, it checks those of the page. */
export const checkCredentials = async (user, password) => await access([], user === undefined ? undefined : basic(user, password)) !== null;

// For each of at most 128 databases: what the user may do with it.
export const actionsFor = async (names) => (await json(`/console/access/${names.map(inPath).join()}`)).named;

// Fills the session. Resolves to false if the user must sign in first.
export async function learnAccess() {
  const answer = await access(database === null ? [] : [database]);
  if (!answer) return false;
  const bytes = Uint8Array.from(atob(store.getItem(KEY)?.slice(6) ?? ''), (c) => c.charCodeAt(0));
  Object.assign(session, {
    guarded: answer.guarded, user: new TextDecoder().decode(bytes).split(':', 1)[0], database: database ?? answer.default_database,
    may: { ...answer.cluster, ...(database === null ? answer.default : answer.named[0]) },
  });
  return true;
}

// ---- requests

// The value of a promise that needs the connection. signal: that of the request.
export const received = (promise, signal) => promise.catch(() => {
  signal?.throwIfAborted();
  throw new ApiError(0, 'This node does not answer, or the connection to it broke.', true);
});

// The browser may repeat this request.
export async function request(method, path, options = {}) {
  const { body, type, signal, keepalive, key, ticket, authorization = store.getItem(KEY) } = options;
  const headers = Object.entries({
    'X-Rqlite-Console': '1', // behind a proxy, the node cannot tell that this origin is its own
    Authorization: authorization, 'Content-Type': type, 'Idempotency-Key': key, 'X-Rqlite-Ticket': ticket,
  }).filter(([, value]) => value);
  const ends = AbortSignal.any([whileReachable(), signal].filter(Boolean));
  const response = await received(fetch(located(path), { method, headers, body, signal: ends, keepalive, credentials: 'omit', cache: 'no-store' }), signal);
  if (response.status !== 401 || 'authorization' in options) return response;
  await refused();
  return store.getItem(KEY) === authorization ? response : request(method, path, options);
}

// See docs/reference/errors.md.
function leavesDoubt({ status, headers }) {
  const outcome = headers.get('X-Rqlite-Outcome');
  return outcome ? ['unknown', 'executed'].includes(outcome) : status >= 500;
}

// The ApiError for a response whose status is no success.
export async function failure(response) {
  const { status } = response;
  const answer = await response.text().catch(() => '');
  const error = /^\{("results":.*)?"error":/.test(answer) && parse(answer).error;
  return new ApiError(status, error || answer.trim() || { 401: 'You have no permission for this.', 503: 'The node is not ready.' }[status]
    || `The node answered with status ${status}.`, leavesDoubt(response));
}

async function bodyOf(response, signal) {
  if (!response.ok) throw await failure(response);
  return received(response.text(), signal);
}

// Adds to the error of a write that its outcome is unknown, if that is so.
export function withDoubt(error) {
  if (error.inDoubt) error.message = `${error.message.replace(/\.?$/, '.')} It is unknown whether the change has taken effect.`;
  return error;
}

// The text of an answer; a status that is no success is an ApiError. Any request but a GET takes effect at most once, and can have the options of requestOnce().
export async function text(method, path, options = {}) {
  if (method === 'GET') return bodyOf(await request(method, path, options), options.signal);
  try {
    const response = await requestOnce(method, path, options);
    const answer = await bodyOf(response, options.signal);
    if (leavesDoubt(response)) throw new ApiError(response.status, parse(answer).error, true);
    return answer;
  } catch (error) {
    throw withDoubt(error);
  }
}
export const json = async (path) => parse(await text('GET', path));

// ---- writes with a ticket

// A node refuses the tickets of other nodes.
async function requestAtIssuer(method, path, options) {
  for (let attempt = 0; attempt < TICKET_ATTEMPTS; attempt++) {
    const response = await request(method, path, options);
    if (response.status !== 421) return response;
  }
  throw new ApiError(0, 'The node has restarted, or the load balancer no longer sends requests to it.', true);
}

async function newTicket() {
  try {
    return parse(await bodyOf(await request('POST', '/console/tickets'))).ticket;
  } catch (error) {
    throw new ApiError(error.status, `${error.message} The request was not sent.`);
  }
}

// Resolves to true if the request with this ticket has changed nothing, and never will.
const withdraw = (ticket) => requestAtIssuer('DELETE', `/console/tickets/${ticket}`).then((response) => response.ok, () => false);

// Like request(), but the node executes it at most once. Further options:
//   job   if it is canceled in time, the result is an AbortError, and nothing was changed
//   stop  called if it is canceled after the request has arrived; resolves to false if that is too late
export async function requestOnce(method, path, { job, stop = () => false, signal, ...options } = {}) {
  job?.step();
  const ticket = await newTicket();
  const reachable = whileReachable();
  const upload = new AbortController();
  let withdrawal;
  job?.step(async () => {
    withdrawal = withdraw(ticket);
    if (!await withdrawal) return stop();
    upload.abort();
    return true;
  });
  try {
    const response = await requestAtIssuer(method, path, { ...options, ticket, signal: AbortSignal.any([upload.signal, signal].filter(Boolean)) });
    if (response.status === 409 && response.headers.get('X-Rqlite-Error') === 'KEY_REUSED') throw new ApiError(0, 'The connection broke after the request had reached the node.', true);
    if (!response.ok && await withdrawal) job.signal.throwIfAborted();
    return response;
  } catch (error) {
    if (await withdrawal) job.signal.throwIfAborted();
    if (error.inDoubt && !reachable.aborted && await withdraw(ticket)) {
      // A browser refuses to send a file that was saved again after it was chosen, and reports that as a failure of the network.
      throw new ApiError(0, `The request could not be sent, so it has changed nothing.${options.body instanceof Blob ? ' If the file was saved again, choose it again.' : ''}`);
    }
    throw error;
  }
}

// ---- writes with a key

export const newKey = () => `console-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;

// Calls send() again if its connection breaks, unless the node has stopped answering.
export async function repeated(send) {
  const reachable = whileReachable();
  let inDoubt = false;
  for (let attempt = 1; ; attempt++) {
    try {
      return await send();
    } catch (error) {
      if (inDoubt && error instanceof ApiError) error.inDoubt = true;
      if (error.status !== 0 || !error.inDoubt || reachable.aborted || attempt === ATTEMPTS) throw error;
      inDoubt = true;
    }
  }
}

// ---- statements

// Run statements: texts, or arrays of a text and its parameters.
//   endpoint  'query', 'execute', 'request', or 'transaction/ID'
//   options   level, transaction, signal; limit: of the time a statement runs, as '2s'; rowsMax: stop reading after so many rows; progress(results): rows have arrived;
//             key: of a write that may be sent again later
// Returns {results, phases, served, cut}. Each result has columns, types, rows, error, rows_affected, last_insert_id, time, as the API names them.
export async function run(endpoint, list, options = {}) {
  if (endpoint.startsWith('transaction/') && !options.key) return runBy(requestOnce, endpoint, list, options);
  if (endpoint === 'query' || !session.may.execute) return runBy(request, endpoint, list, options);
  const key = options.key ?? newKey();
  return repeated(() => runBy(request, endpoint, list, { ...options, key })).catch((error) => { throw options.key ? error : withDoubt(error); });
}

async function runBy(send, endpoint, list, { level, transaction, signal, key, limit, rowsMax = Infinity, progress }) {
  const flags = ['timings', 'phases', 'exact_values', limit && `db_timeout=${limit}`, level && `level=${level}`, transaction && 'transaction'].filter(Boolean).join('&');
  const stop = new AbortController();
  const response = await send('POST', `/db/${endpoint}?${flags}`, { body: stringify(list), type: 'application/json', signal: AbortSignal.any([stop.signal, signal].filter(Boolean)), key });
  if (!response.ok) throw await failure(response);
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
    const part = await received(body.read(), signal);
    if (part.done) break;
    reader.feed(decoder.decode(part.value, { stream: true }));
    if (count > rowsMax) {
      stop.abort(); // the node ends the query
      return { results: Array.from(results, (each) => each ?? { unread: true }), cut: true };
    }
    if (count > 0) progress?.(results);
  }
  const answer = reader.end();
  if (answer.error) throw new ApiError(200, answer.error, leavesDoubt(response));
  answer.results = (answer.results ?? []).map((each, n) => ({ ...each, values: undefined, rows: results[n]?.rows ?? [] }));
  return { ...answer, served: response.headers.get('X-Rqlite-Served-By') };
}

// Rows of queries that this page needs itself. {optional: text} may fail, and then has no rows. options: those of run().
export async function query(queries, options) {
  const answer = await run('query', queries.map((each) => each.optional ?? each), options);
  answer.results.forEach((result, i) => { if (result.error && !queries[i].optional) throw new ApiError(200, result.error); });
  return answer.results.map((result) => result.rows);
}
