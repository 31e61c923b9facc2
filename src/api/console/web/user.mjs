// user — signs in and out, and keeps what belongs to one user, such as the text of the editor.
import { checkCredentials, learnAccess, onRefusal, session, setCredentials, signedIn } from './api.mjs';
import { dialog, h } from './dom.mjs';
import { rollBack, transaction } from './transaction.mjs';

const PERSONAL_KEYS = ['rqlite-sql', 'rqlite-history'];

// Where users have passwords, a tab can be closed without signing out, and the next user must not find anything.
const store = () => (session.guarded ? sessionStorage : localStorage);
let hasLeft = false;

/** @template T @param {string} key @param {T} preset @returns {T} */
export function recall(key, preset) {
  try {
    return JSON.parse(store().getItem(key) ?? 'null') ?? preset;
  } catch {
    return preset;
  }
}

/** @param {string} key @param {unknown} value */
export function keep(key, value) {
  try {
    if (!hasLeft) store().setItem(key, JSON.stringify(value));
  } catch { /* full or switched off: the page works without */ }
}

// Loads the page anew, without the database, table and filters that its address names.
function leave() {
  hasLeft = true;
  if (transaction()) rollBack(); // it needs the credentials
  sessionStorage.clear();
  document.body.replaceChildren();
  location.replace(location.pathname);
}

/** @type {BroadcastChannel | undefined} */
let tabs;

export function signOut() {
  tabs?.postMessage('sign out');
  leave();
}

/**
 * Resolves to valid credentials; undefined if the dialog was canceled.
 * @param {string} text
 * @param {string[][]} [otherButtons]
 */
async function askForPassword(text, otherButtons = []) {
  const user = h('input', { name: 'username', autocomplete: 'username', autofocus: true, required: true });
  const password = h('input', { name: 'password', type: 'password', autocomplete: 'current-password' });
  const answer = await dialog('Sign in', [text && h('p', {}, text), h('label', {}, 'User', user), h('label', {}, 'Password', password)],
    [...otherButtons, ['in', 'Sign in', 'primary']],
    async () => (await checkCredentials(user.value, password.value) ? '' : 'User or password are wrong, or the user lacks the permission "ui".'));
  return answer ? { user: user.value, password: password.value } : undefined;
}

// For a page that was opened without a password, because the user "*" may do that.
export async function signIn() {
  const given = await askForPassword('', [['', 'Cancel', '']]);
  if (!given) return;
  leave();
  setCredentials(given.user, given.password);
}

// A request was refused. If the credentials are still valid, only a permission is missing.
async function signInAgain() {
  if (!hasLeft && !await checkCredentials().catch(() => true)) {
    const given = await askForPassword('Your password or your permissions have changed. Sign in again.', [['', 'Sign out', '']]);
    if (given?.user !== session.user) leave();
    if (given) setCredentials(given.user, given.password);
  }
  if (hasLeft) await new Promise(() => {}); // the request must not be sent for the next user
}

// Fills the session, after asking for a password if that is necessary.
export async function authorize() {
  while (!await learnAccess()) {
    sessionStorage.clear();
    const given = await askForPassword('This cluster asks for a password.');
    if (given) setCredentials(given.user, given.password);
  }
  if (session.guarded) for (const key of PERSONAL_KEYS) localStorage.removeItem(key);
  /** @type {Promise<void> | undefined} */
  let pending;
  onRefusal(() => (pending ??= signInAgain().then(() => { pending = undefined; })));
  tabs = new BroadcastChannel('rqlite-user');
  tabs.onmessage = () => signedIn() && leave();
  addEventListener('pageshow', (event) => { // Back can show a page as it was before its user signed out
    if (event.persisted && session.guarded) location.reload();
  });
}
