// json — JSON with exact numbers: integers beyond 2^53 become BigInt, and are written with all their digits.

// A REAL with its text, where a number of JavaScript would lose it: 5.0 would become 5, and 9e999 Infinity.
export class Digits {
  constructor(text) { this.text = text; }

  toString() { return this.text; }

  valueOf() { return Number(this.text); }
}

function exactInteger(_, value, { source }) {
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value;
}

function exactNumber(key, value, context) {
  const exact = exactInteger(key, value, context);
  return typeof exact === 'number' && String(exact) !== context.source ? new Digits(context.source) : exact;
}

// A reviver makes parsing several times slower, so it is used only for a text that may need it.
export const parse = (text) => JSON.parse(text, /\d{16}/.test(text) ? exactInteger : undefined);
const parseRows = (text) => JSON.parse(text, /\d{16}|\.0[,\]]|9e999/.test(text) ? exactNumber : undefined);

export function stringify(value) {
  if (typeof value === 'bigint') return String(value);
  if (value instanceof Digits) return value.text;
  if (Array.isArray(value)) return `[${value.map(stringify).join(',')}]`;
  if (value && typeof value === 'object') {
    return `{${Object.entries(value).map(([key, part]) => `${JSON.stringify(key)}:${stringify(part)}`).join(',')}}`;
  }
  return JSON.stringify(value) ?? 'null';
}

// Reads the answer of /db/query and its kin while it arrives, so that rows can be shown before the last one is there.
//   begin(n, head)  result n has columns and types, rows follow
//   rows(n, rows)   some rows of result n
// feed() takes text in any pieces; end() returns the whole answer without its rows.
export class ResultReader {
  constructor({ begin, rows }) {
    Object.assign(this, { begin, rows });
    this.rest = ''; // all that is not a row
    this.row = ''; // the beginning of an incomplete row
    this.depth = 0;
    this.result = -1;
    this.start = 0; // of the current result, in rest
    this.inRows = this.inString = this.escaped = false;
  }

  // text: complete rows, each with a comma before or behind it
  emit(text) {
    const list = text.slice(text.indexOf('['), text.lastIndexOf(']') + 1);
    if (list) this.rows(this.result, parseRows(`[${list}]`));
  }

  feed(text) {
    let from = 0; // text before it has been dealt with
    let complete = 0; // end of the last complete row
    for (let i = 0; i < text.length; i++) {
      const c = text.charCodeAt(i);
      if (this.inString) {
        if (this.escaped) this.escaped = false;
        else if (c === 92) this.escaped = true;
        else if (c === 34) this.inString = false;
      } else if (c === 34) {
        this.inString = true;
      } else if (c === 91 || c === 123) { // [ {
        this.depth++;
        if (this.depth === 3 && c === 123) {
          this.result++;
          this.start = this.rest.length + i - from;
        } else if (this.depth === 4 && c === 91) {
          const head = (this.rest + text.slice(from, i)).slice(this.start);
          if (/"values":\s*$/.test(head)) {
            this.inRows = true;
            this.rest += text.slice(from, i + 1);
            from = complete = i + 1;
            this.begin(this.result, parse(`${head}[]}`));
          }
        }
      } else if (c === 93 || c === 125) { // ] }
        this.depth--;
        if (this.inRows && this.depth === 4) complete = i + 1;
        else if (this.inRows && this.depth === 3) {
          this.emit(this.row + text.slice(from, i));
          this.row = '';
          this.inRows = false;
          from = i;
        }
      }
    }
    if (!this.inRows) {
      this.rest += text.slice(from);
    } else if (complete > from) {
      this.emit(this.row + text.slice(from, complete));
      this.row = text.slice(complete);
    } else {
      this.row += text.slice(from);
    }
  }

  end() {
    return parse(this.rest);
  }
}
