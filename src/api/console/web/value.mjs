// value — shows one value in full: text, JSON, BLOB.
import { bytes, copy, dialog, download, h } from './dom.mjs';
import { full, isBlob } from './grid.mjs';

function asJson(text) {
  if (typeof text !== 'string' || !/^\s*[[{]/.test(text)) return null;
  try {
    if (!JSON.rawJSON && /\d{16}/.test(text)) return null; // this browser would round the number
    return JSON.stringify(JSON.parse(text, (_, value, parsed) => (typeof value === 'number' && JSON.rawJSON ? JSON.rawJSON(parsed.source) : value)), null, 2);
  } catch {
    return null;
  }
}

const IMAGES = [['image/png', '89504e47'], ['image/jpeg', 'ffd8ff'], ['image/gif', '47494638'], ['image/webp', '52494646']];

// Offset, bytes, characters: of the first bytes.
function dump(list) {
  const lines = [];
  for (let i = 0; i < Math.min(list.length, 1024); i += 16) {
    const part = list.slice(i, i + 16);
    const hex = part.map((byte) => byte.toString(16).padStart(2, '0')).join(' ').padEnd(47);
    lines.push(`${i.toString(16).padStart(6, '0')}  ${hex}  ${part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·')).join('')}`);
  }
  if (list.length > 1024) lines.push('…');
  return lines.join('\n');
}

// Elements that show a BLOB: its size, and the picture if it is one, else its bytes.
export function blobParts(list) {
  const start = full(list.slice(0, 4));
  const image = IMAGES.find(([, head]) => start.startsWith(head))?.[0];
  const content = new Blob([new Uint8Array(list)], { type: image ?? 'application/octet-stream' });
  const picture = image && h('img', { src: URL.createObjectURL(content), alt: 'The BLOB as a picture', onload: (event) => URL.revokeObjectURL(event.target.src) });
  return [h('p', {}, `${bytes(list.length)} `, h('button', { type: 'button', onclick: () => download(`value.${image?.slice(6) ?? 'bin'}`, content) }, 'Download')),
    picture || h('pre', { class: 'dump', tabindex: '0' }, dump(list))];
}

export function showValue(column, value) {
  const json = asJson(value);
  const kind = value === null ? 'NULL' : isBlob(value) ? 'BLOB' : json ? 'JSON' : typeof value === 'string' ? `text, ${value.length} characters` : 'number';
  const body = isBlob(value) ? blobParts(value) : h('pre', { class: 'value', tabindex: '0' }, value === null ? 'NULL' : json ?? String(value));
  return dialog(column, [h('p', { class: 'muted' }, kind), body], [['copy', 'Copy', ''], ['', 'Close', 'primary']],
    () => copy(full(value)).then(() => ' ').then(() => ''));
}
