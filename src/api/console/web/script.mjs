// script — runs the statements of the editor: alone, in the transaction of the page, or as a script with its own settings.
// `list` is a result of statements() in sql.mjs, `body` the same statements with their parameters.
import { ApiError, run, session, text } from './api.mjs';
import { parse } from './json.mjs';
import { begin, commit, execute, rollBack, transaction } from './transaction.mjs';

const NOT_IN_TRANSACTION = ['BEGIN', 'COMMIT', 'END', 'ROLLBACK', 'SAVEPOINT', 'RELEASE', 'VACUUM', 'PRAGMA', 'ATTACH', 'DETACH'];

// True if the option "All or nothing" applies.
export const isAtomic = (list) => !transaction() && list.length > 1 && list.some((each) => !each.reads)
  && list.every((each) => each.reads || !NOT_IN_TRANSACTION.includes(each.first));

// True if a setting must apply to these statements, and to no others. COMMIT resets defer_foreign_keys.
function hasSetting(list) {
  let open = Boolean(transaction());
  return list.some(({ control, setting }) => {
    if (control) open = control === 'BEGIN';
    return setting && !(open && setting === 'defer_foreign_keys');
  });
}

// The reason why none of the statements may run, or ''.
export function refusal(list) {
  if (list.some((each) => each.text.includes('\0'))) return 'The text contains a NUL character.';
  if (transaction()?.state === 'failed' && list[0].control !== 'ROLLBACK') return 'The transaction has failed: run ROLLBACK, and repeat it.';
  if (hasSetting(list)) {
    if (transaction()) return 'This PRAGMA cannot be part of the open transaction: run it together with BEGIN, the statements and COMMIT.';
    if (list.length === 1 && list[0].setting !== 'foreign_keys') return 'This setting would end at once: run it together with the statements that need it.';
    if (list.length > 1 && !session.may.load) return 'Statements with their own PRAGMA settings need the permission "load".';
    return list.some((each) => each.variables.length) ? 'Statements with their own PRAGMA settings cannot have variables.' : '';
  }
  let open = Boolean(transaction());
  for (const { control, first, savepoint, text: sql } of list) {
    if (!control && ['BEGIN', 'COMMIT', 'END'].includes(first)) return `This is not a valid ${first}; a semicolon may be missing: "${sql.slice(0, 80)}".`;
    if (control === 'BEGIN' && open) return 'A transaction is open already.';
    if (control !== 'BEGIN' && (control || savepoint) && !open) return `${first} needs a transaction, and none is open.`;
    if (control) open = control === 'BEGIN';
  }
  return '';
}

// /db/load stops at the first error, and restores the settings afterwards.
async function load(list, signal) {
  const answer = parse(await text('POST', '/db/load', { body: list.map((each) => `${each.text};\n`).join(''), type: 'text/plain', signal }));
  const error = answer.error ?? answer.results.find((each) => each.error)?.error;
  // The node's line is that of the joined statements, not of the editor.
  if (error) throw new ApiError(200, `${error.replace(/^line \d+: /, '')}\nThe script has stopped. A transaction that was open is rolled back; statements before it are kept.`);
  return { whole: true, results: [{ message: 'The script has run to its end. Its PRAGMA settings have ended with it; results of its statements are not shown.' }] };
}

function markUndone(results) {
  if (results.some((each) => each.error)) for (const each of results) each.undone = true;
}

async function runAlone(list, body, { level, atomic, ...options }) {
  // At 'request', the node finds out which statements read. A user who may only read is not refused there.
  const mayRead = session.may.query && (!session.may.execute || list.some((each) => each.reads));
  const endpoint = list.every((each) => each.reads) ? 'query' : mayRead ? 'request' : 'execute';
  const together = atomic && isAtomic(list);
  const answer = await run(endpoint, body, { ...options, level: endpoint === 'execute' ? undefined : level, transaction: together });
  if (together) markUndone(answer.results);
  return answer;
}

// Runs statements that neither begin nor end a transaction, and returns their results.
async function runPart(list, body, { level, signal }) {
  const open = transaction();
  if (!open) return (await runAlone(list, body, { level, signal })).results;
  const { results } = await execute(body, signal);
  markUndone(results);
  for (const result of results) result.transaction = open;
  return results;
}

// Marks the results that the successful statement list[n] has undone, if it is a ROLLBACK TO.
function markRolledBack(list, n, results) {
  if (list[n].first !== 'ROLLBACK' || list[n].control) return;
  const saved = list.findLastIndex((each, i) => i < n && (each.control || (each.first === 'SAVEPOINT' && each.savepoint === list[n].savepoint)));
  for (const each of results.slice(saved + 1, n)) each.undone = true;
}

const CONTROLS = { BEGIN: [begin, 'The transaction has begun.'], COMMIT: [commit, 'Committed.'], ROLLBACK: [rollBack, 'Rolled back.'] };

// Stops after the first part that fails. A transaction whose BEGIN and end are both in the list is then rolled back,
// unless its COMMIT has failed: the user can correct the rows, and commit again.
async function runParts(list, body, options) {
  const before = transaction();
  const results = [];
  for (let from = 0, to; from < list.length; from = to) {
    const next = list.findIndex((each, i) => i >= from && (each.control || each.savepoint));
    to = next < 0 ? list.length : Math.max(next, from + 1);
    let part;
    try {
      if (list[from].control) {
        const [action, message] = CONTROLS[list[from].control];
        await action(list[from]);
        part = [{ message }];
      } else part = await runPart(list.slice(from, to), body.slice(from, to), options);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      part = [{ error: error.message }];
    }
    for (const each of part) results.push(each);
    if (part.some((each) => each.error)) {
      const endsLater = !list[from].control && list.slice(to).some((each) => each.control);
      if (transaction() && transaction() !== before && endsLater) await rollBack();
      break;
    }
    markRolledBack(list, from, results);
  }
  return { results };
}

// Runs statements for which refusal() is ''. options: level, atomic, and those of run() in api.mjs. Returns like run(). A result may also have:
//   message      a sentence that replaces it
//   undone       its statement was rolled back
//   transaction  the transaction that it is part of
// whole: the only result is that of the whole list.
export function runScript(list, body, options) {
  if (list.length > 1 && hasSetting(list)) return load(list, options.signal);
  return transaction() || list.some((each) => each.control) ? runParts(list, body, options) : runAlone(list, body, options);
}
