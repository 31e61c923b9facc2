// csv — writes and reads comma-separated values (RFC 4180).

const field = (value) => {
  if (value === null || value === undefined) return '';
  const text = Array.isArray(value) ? `x'${value.map((byte) => byte.toString(16).padStart(2, '0')).join('')}'` : String(value);
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
};

export const line = (values) => `${values.map(field).join(',')}\r\n`;

// The delimiter that divides the first line into most fields.
export function delimiter(text) {
  const first = text.slice(0, 10000).replace(/"[^"]*"/g, '').split(/\r?\n/, 1)[0];
  return [',', ';', '\t', '|'].map((mark) => [first.split(mark).length, mark]).sort((a, b) => b[0] - a[0])[0][1];
}

// Rows of fields; empty lines are passed over. A field is null if it is empty and not quoted.
export function parse(text, mark = delimiter(text)) {
  const rows = [];
  let row = [];
  let at = text.charCodeAt(0) === 0xfeff ? 1 : 0;
  const finish = () => {
    if (row.length > 1 || row[0] !== null) rows.push(row);
    row = [];
  };
  while (at < text.length) {
    let value;
    if (text[at] === '"') {
      value = '';
      let end;
      for (at++; ; at = end + 2) {
        end = text.indexOf('"', at);
        if (end < 0) throw new Error(`line ${rows.length + 1}: a quoted field has no end`);
        value += text.slice(at, end);
        if (text[end + 1] !== '"') break;
        value += '"';
      }
      at = end + 1;
    } else {
      let end = at;
      while (end < text.length && text[end] !== mark && text[end] !== '\n' && text[end] !== '\r') end++;
      value = end > at ? text.slice(at, end) : null;
      at = end;
    }
    row.push(value);
    if (text[at] === mark) {
      at++;
      if (at === text.length) row.push(null);
    } else if (at < text.length) {
      if (text[at] === '\r' && text[at + 1] === '\n') at++;
      at++;
      finish();
    }
  }
  if (row.length) finish();
  return rows;
}
