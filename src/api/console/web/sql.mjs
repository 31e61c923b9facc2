// sql — enough of SQLite's syntax to colour it, to divide it into statements, and to write values and names.
import { hex, isInvalidText } from './stored.mjs';

const KEYWORDS = new Set(('ABORT ACTION ADD AFTER ALL ALTER ALWAYS ANALYZE AND AS ASC ATTACH AUTOINCREMENT BEFORE BEGIN BETWEEN BY CASCADE '
  + 'CASE CAST CHECK COLLATE COLUMN COMMIT CONFLICT CONSTRAINT CREATE CROSS CURRENT CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP DATABASE DEFAULT '
  + 'DEFERRABLE DEFERRED DELETE DESC DETACH DISTINCT DO DROP EACH ELSE END ESCAPE EXCEPT EXCLUDE EXCLUSIVE EXISTS EXPLAIN FAIL FILTER FIRST '
  + 'FOLLOWING FOR FOREIGN FROM FULL GENERATED GLOB GROUP GROUPS HAVING IF IGNORE IMMEDIATE IN INDEX INDEXED INITIALLY INNER INSERT INSTEAD '
  + 'INTERSECT INTO IS ISNULL JOIN KEY LAST LEFT LIKE LIMIT MATCH MATERIALIZED NATURAL NO NOT NOTHING NOTNULL NULL NULLS OF OFFSET ON OR ORDER '
  + 'OTHERS OUTER OVER PARTITION PLAN PRAGMA PRECEDING PRIMARY QUERY RAISE RANGE RECURSIVE REFERENCES REGEXP REINDEX RELEASE RENAME REPLACE '
  + 'RESTRICT RETURNING RIGHT ROLLBACK ROW ROWS SAVEPOINT SELECT SET STRICT TABLE TEMP TEMPORARY THEN TIES TO TRANSACTION TRIGGER UNBOUNDED UNION '
  + 'UNIQUE UPDATE USING VACUUM VALUES VIEW VIRTUAL WHEN WHERE WINDOW WITH WITHOUT').split(' '));

export const COMPLETIONS = ('SELECT FROM WHERE GROUP BY HAVING ORDER BY LIMIT OFFSET JOIN LEFT JOIN ON AS AND OR NOT NULL IS IN LIKE BETWEEN '
  + 'EXISTS CASE WHEN THEN ELSE END DISTINCT UNION VALUES WITH RECURSIVE DESC INSERT INTO UPDATE SET DELETE RETURNING CREATE TABLE INDEX VIEW '
  + 'TRIGGER DROP ALTER EXPLAIN PRAGMA PRIMARY KEY REFERENCES DEFAULT UNIQUE CHECK OVER PARTITION').split(' ');
export const FUNCTIONS = ('abs avg changes char coalesce concat count date datetime dense_rank first_value format glob group_concat hex ifnull iif '
  + 'instr json json_array json_each json_extract json_group_array json_group_object json_object json_set julianday lag last_value lead length '
  + 'lower ltrim max min nullif octet_length printf quote random rank replace round row_number rtrim sqlite_version strftime string_agg substr '
  + 'sum time timediff total trim typeof unhex unicode unixepoch upper').split(' ');

const GROUPS = ['comment', 'string', 'name', 'number', 'variable', 'word', 'space', 'other'];
const TOKEN = new RegExp([
  /(\ufeff|--[^\n]*|\/\*[^]*?(?:\*\/|$))/,
  /('[^']*(?:''[^']*)*(?:'|$))/,
  /("[^"]*(?:""[^"]*)*(?:"|$)|`[^`]*(?:`|$)|\[[^\]]*(?:\]|$))/,
  /(0x[\da-f]+|(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?)/,
  /(\?\d*|[:@$][\w\u0080-\uffff]+)/,
  /([\w\u0080-\uffff][\w$\u0080-\uffff]*)/,
  /(\s+)/,
  /([^])/,
].map((part) => part.source).join('|'), 'iy');

// [{kind, text, start}]: kind is one of GROUPS, or 'keyword'
export function tokens(text) {
  const found = [];
  TOKEN.lastIndex = 0;
  for (let start = 0; start < text.length; start = TOKEN.lastIndex) {
    const match = TOKEN.exec(text);
    let kind = GROUPS[match.findIndex((part, i) => i > 0 && part !== undefined) - 1];
    if (kind === 'word' && KEYWORDS.has(match[0].toUpperCase())) kind = 'keyword';
    found.push({ kind, text: match[0], start });
  }
  return found;
}

const WRITES = new Set(['INSERT', 'UPDATE', 'DELETE', 'REPLACE']);
const TRIGGER = /^(EXPLAIN (QUERY PLAN )?)?CREATE (TEMP |TEMPORARY )?TRIGGER /;
const CONTROL = /^(?:(BEGIN)(?: DEFERRED| IMMEDIATE| EXCLUSIVE| CONCURRENT)?|(COMMIT|END)|(ROLLBACK))(?: TRANSACTION(?: \w+)?)?$/;
const MODES = { IMMEDIATE: 'write', EXCLUSIVE: 'exclusive', CONCURRENT: 'concurrent' };
// PRAGMAs that affect later statements. The cluster keeps foreign_keys for all clients, and the others for one request.
const SETTING = /^(?:EXPLAIN (?:QUERY PLAN )?)?PRAGMA (?:\w+ \. )?((?:DEFER_)?FOREIGN_KEYS|IGNORE_CHECK_CONSTRAINTS|LEGACY_ALTER_TABLE|RECURSIVE_TRIGGERS|REVERSE_UNORDERED_SELECTS|WRITABLE_SCHEMA) [=(]/;

const unquoted = (word) => word.replace(/^['"`[]([^]*).$/, '$1');

// What a statement does. words: its tokens in upper case, without those between parentheses.
function meaning(words) {
  const [first] = words;
  const verb = first === 'WITH' ? words.find((word, i) => words[i - 1] === ')' && word !== 'AS' && word !== ',') : first;
  const head = words.slice(0, 9).map(unquoted).join(' ');
  const [, begins, commits, rollsBack] = CONTROL.exec(head) ?? [];
  const setting = SETTING.exec(head)?.[1].toLowerCase();
  return {
    first,
    setting,
    reads: !setting && (['SELECT', 'VALUES', 'EXPLAIN'].includes(verb) || (first === 'PRAGMA' && !words.includes('='))),
    changesRows: WRITES.has(verb),
    unfiltered: (verb === 'UPDATE' || verb === 'DELETE') && !words.includes('WHERE'),
    control: begins ?? (commits && 'COMMIT') ?? rollsBack,
    mode: begins && (MODES[words[1]] ?? 'deferred'),
    savepoint: ['SAVEPOINT', 'RELEASE', 'ROLLBACK'].includes(first) && !rollsBack ? unquoted(words.at(-1)) : undefined,
  };
}

// The statements of a text, divided as by sqlite3_complete. Each has text, start, end, variables, and:
//   first        its first word
//   reads        it certainly changes nothing
//   changesRows  it is an INSERT, REPLACE, UPDATE or DELETE; unfiltered: one of the last two, without WHERE
//   control      'BEGIN', 'COMMIT' or 'ROLLBACK' if it begins or ends a transaction; mode: of a BEGIN, for /db/transaction
//   savepoint    the name in SAVEPOINT, RELEASE and ROLLBACK TO
//   setting      the name of such a PRAGMA that it would set
export function statements(text) {
  const found = [];
  let current = null;
  const finish = (end) => {
    if (current) found.push({ text: text.slice(current.start, end), start: current.start, end, last: current.last, variables: [...current.variables], ...meaning(current.words) });
    current = null;
  };
  const inTrigger = ({ words }) => TRIGGER.test(`${words.slice(0, 6).join(' ')} `) && words.slice(-2).join('') !== ';END';
  for (const { kind, text: token, start } of tokens(text)) {
    if (kind === 'space' || kind === 'comment') continue;
    if (token === ';' && !(current && inTrigger(current))) {
      finish(start);
      continue;
    }
    current ??= { start, variables: new Set(), words: [], depth: 0 };
    current.last = start + token.length;
    if (kind === 'variable') current.variables.add(token === '?' ? `?${current.variables.size + 1}` : token);
    if (token === ')') current.depth--;
    if (current.depth <= 0) current.words.push(token.toUpperCase());
    if (token === '(') current.depth++;
  }
  finish(current?.last);
  return found;
}

// The statements between two positions of a text. Those that are not a whole statement of the text have `partial`.
export function selected(text, from, to) {
  const whole = new Map(statements(text).map((each) => [each.start, each.last]));
  return statements(text.slice(from, to))
    .map((each) => ({ ...each, start: from + each.start, end: from + each.end, last: from + each.last }))
    .map((each) => ({ ...each, partial: whole.get(each.start) !== each.last }));
}

// The statement that contains the position or ends on its line, otherwise the next one.
export function statementAt(text, caret) {
  const found = statements(text);
  const before = found.findLast((each) => each.start <= caret);
  return before && !text.slice(before.end, caret).includes('\n') ? before : found.find((each) => each.start > caret) ?? before;
}

// A name as SQL text; quoted only if it must be.
export const name = (text) => (/^[a-z_][a-z0-9_]*$/i.test(text) && !KEYWORDS.has(text.toUpperCase()) ? text : `"${text.replaceAll('"', '""')}"`);

// SQLite ignores the case of ASCII letters in names, and of no others.
export const folded = (text) => text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

// A value of a result as SQL text.
export function literal(value) {
  if (value === null || value === undefined) return 'NULL';
  if (Array.isArray(value)) return `x'${hex(value)}'`;
  if (isInvalidText(value)) return `CAST(x'${hex(value.text)}' AS TEXT)`;
  if (typeof value !== 'string') return String(value);
  if (value.includes('\0')) return `CAST(x'${hex(new TextEncoder().encode(value))}' AS TEXT)`;
  return `'${value.replaceAll("'", "''")}'`;
}

// The affinity of a declared type (sqlite.org/datatype3.html §3.1).
export function affinity(type) {
  const text = (type ?? '').toUpperCase();
  if (text.includes('INT')) return 'INTEGER';
  if (/CHAR|CLOB|TEXT/.test(text)) return 'TEXT';
  if (text === '' || text.includes('BLOB')) return 'BLOB';
  return /REAL|FLOA|DOUB/.test(text) ? 'REAL' : 'NUMERIC';
}

export const isNumber = (text) => /^\s*[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?\s*$/i.test(text);

const LITERAL = /^(?:'[^']*(?:''[^']*)*'|x'(?:[\da-f]{2})*'|CAST\(x'(?:[\da-f]{2})*' AS TEXT\))$/i;
const DATE_START = /^\d{4}(?:$|-\d\d)/;

// Compares with a year, a month, a day or a time, each of which includes all its moments. A column of dates can hold both text and numbers, and SQLite
// sorts every number before every text, so each is compared with its own kind.
function dateCondition(column, operator, date) {
  // Without the hyphen, the affinity of the column would make a number of a year. A tilde sorts after everything that can continue a date.
  const start = isNumber(date) ? `${date}-` : date;
  const bound = operator === '<=' || operator === '>' ? `${date}~` : start;
  const ofText = `typeof(${column}) = 'text' AND ${column} ${operator} ${literal(bound)}`;
  return isNumber(date) ? `(${ofText} OR typeof(${column}) <> 'text' AND ${column} ${operator} ${date})` : ofText;
}

// The condition for what a user typed into the filter of a column, or '' for none:
//   42, text    equal for numbers, else: contains       =x !=x >x >=x <x <=x    compared; x may be a literal of SQL       null, !null
export function condition(columnName, type, typed) {
  const column = name(columnName);
  const kind = affinity(type);
  const isMixed = kind === 'NUMERIC' || kind === 'BLOB'; // the affinities of dates, and of expressions in views
  const text = typed.trim();
  const [, operator, rest] = /^(=|!=|<>|>=|<=|>|<)?\s*([^]*)$/.exec(text);
  const isNumeric = isNumber(rest) && kind !== 'TEXT';
  if (text === '') return '';
  if (/^null$/i.test(text)) return `${column} IS NULL`;
  if (/^!null$/i.test(text)) return `${column} IS NOT NULL`;
  if (isMixed && /^[<>]=?$/.test(operator) && DATE_START.test(rest)) return dateCondition(column, operator, rest);
  if (operator) return `${column} ${operator} ${isNumeric || LITERAL.test(rest) ? rest : literal(rest)}`;
  const contains = `${column} LIKE ${literal(`%${text.replace(/[\\%_]/g, '\\$&')}%`)} ESCAPE '\\'`;
  if (!isNumeric) return contains;
  return isMixed ? `(${column} = ${text} OR typeof(${column}) = 'text' AND ${contains})` : `${column} = ${text}`;
}
