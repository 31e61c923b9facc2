// csv — writes values as fields of CSV, byte for byte as src/format/import/csv_value.c does, so that an import gives the same values.
import { full, isBlob, isInvalidText } from './stored.mjs';

export const GUARD = '\u2035';

// The first match decides, as in column_kind_of().
const KINDS = [[/point|interval/i, 'any'], [/int/i, 'number'], [/char|clob|text/i, 'text'], [/blob/i, 'any'],
  [/real|floa|doub|numeric|number|decimal|money|bool/i, 'number'], [/date|timestamp/i, 'date']];
const kindOf = (type) => KINDS.find(([parts]) => parts.test(type))?.[1] ?? 'any';

// Negative numbers and phone numbers cannot call a function, so they are left alone.
const HARMLESS = /^[\t-\r ]*[-+](?:[\d ()./,-]*(?:[\t-\r][\t-\r ]*)?|(?:\d+(?:\.\d*)?|\.\d+)e[-+]?\d+[\t-\r ]*)$/i;
export const isFormula = (text) => /^[\t-\r ]*[-+=@]/.test(text) && !HARMLESS.test(text);

function needsGuard(text, kind) {
  if (kind === 'number') return true;
  if (kind === 'date') return !/^\d{4}-\d\d(?!\d)/.test(text);
  return isFormula(text) || text.startsWith(GUARD);
}

const looksLikeNumber = (text) => /^-?(?!0\d)(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?$/i.test(text);
const looksLikeBlob = (text) => text.length % 2 === 1 && /^x'[\da-f]*'$/i.test(text);

// A backslash with a dot ends the data of PostgreSQL's COPY. An import looks for each of the usual separators.
const needsQuotes = (text) => ['', 'NULL', '\\.'].includes(text) || /["\r\n,;|\t]|^[\t-\r ]|[\t-\r ]$/.test(text) || looksLikeNumber(text) || looksLikeBlob(text);

export const quoted = (text) => `"${text.replaceAll('"', '""')}"`;

function textField(text, kind, guards) {
  const guarded = guards && needsGuard(text, kind) ? GUARD + text : text;
  return needsQuotes(text) ? quoted(guarded) : guarded;
}

// The quotes depend only on characters that survive the decoding, but the file gets the stored bytes.
function invalidTextField(bytes) {
  const quote = needsQuotes(new TextDecoder('utf-8', { ignoreBOM: true }).decode(new Uint8Array(bytes))) ? '"' : '';
  return new Blob([quote, new Uint8Array(bytes.flatMap((byte) => (byte === 0x22 ? [byte, byte] : byte))), quote]);
}

function field(value, kind, guards) {
  if (value === null) return 'NULL';
  if (typeof value === 'string') return textField(value, kind, guards);
  if (isInvalidText(value)) return invalidTextField(value.text);
  return guards && isBlob(value) && kind === 'text' ? GUARD + full(value) : full(value);
}

function line(values, kinds, guards) {
  const parts = values.flatMap((value, i) => [field(value, kinds[i], guards), i + 1 < values.length ? ',' : '\n']);
  return parts.every((part) => typeof part === 'string') ? parts.join('') : new Blob(parts);
}

// The lines of a file, each a string or a Blob. types: the declared types of the columns.
export function csvLines({ columns, types, rows }, guards) {
  const kinds = types.map(kindOf);
  return [line(columns, [], guards), ...rows.map((row) => line(row, kinds, guards))];
}
