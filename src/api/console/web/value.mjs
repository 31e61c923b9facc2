// value — shows one value in full: text, JSON, BLOB.
import { bytes, dialog, download, h } from './dom.mjs';
import { copyCells } from './output.mjs';
import { hex, isBlob, isInvalidText } from './stored.mjs';

function asJson(text) {
  if (typeof text !== 'string' || !/^\s*[[{]/.test(text)) return null;
  try {
    return JSON.stringify(JSON.parse(text, (_, value, parsed) => (typeof value === 'number' ? JSON.rawJSON(parsed.source) : value)), null, 2);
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
    const digits = part.map((byte) => hex([byte])).join(' ').padEnd(47);
    lines.push(`${i.toString(16).padStart(6, '0')}  ${digits}  ${part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·')).join('')}`);
  }
  if (list.length > 1024) lines.push('…');
  return lines.join('\n');
}

// Elements that show a BLOB: its size, and the picture if it is one, else its bytes.
export function blobParts(list) {
  const start = hex(list.slice(0, 4));
  const image = IMAGES.find(([, head]) => start.startsWith(head))?.[0];
  const content = new Blob([new Uint8Array(list)], { type: image ?? 'application/octet-stream' });
  const picture = image && h('img', { src: URL.createObjectURL(content), alt: 'The BLOB as a picture', onload: (event) => URL.revokeObjectURL(event.target.src) });
  return [h('p', {}, `${bytes(list.length)} `, h('button', { type: 'button', onclick: () => download(`value.${image?.slice(6) ?? 'bin'}`, content) }, 'Download')),
    picture || h('pre', { class: 'dump', tabindex: '0' }, dump(list))];
}

// The kind of a value in words, and the elements that show it.
function described(value) {
  const block = (text) => h('pre', { class: 'value', tabindex: '0' }, text);
  if (value === null) return ['NULL', block('NULL')];
  if (isBlob(value)) return ['BLOB', blobParts(value)];
  if (isInvalidText(value)) return ['text that is not valid UTF-8', blobParts(value.text)];
  if (typeof value !== 'string') return ['number', block(String(value))];
  const json = asJson(value);
  return json ? ['JSON', block(json)] : [`text, ${value.length} characters`, block(value)];
}

export function showValue(column, value) {
  const [kind, body] = described(value);
  return dialog(column, [h('p', { class: 'muted' }, kind), body], [['copy', 'Copy', ''], ['', 'Close', 'primary']], () => copyCells([[value]]).then(() => ''));
}
