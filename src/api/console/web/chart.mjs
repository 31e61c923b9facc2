// chart — lines over time or numbers, and bars for names, as SVG.
import { count, h, svg } from './dom.mjs';

const [LEFT, TOP, BOTTOM] = [56, 10, 22]; // pixels around the drawing
const POINTS_MAX = 800;
const RESULT_HEIGHT = 300;

// Round steps that divide 0..max into at most four parts.
export function ticks(low, high) {
  const raw = (high - low) / 4 || 1;
  const unit = 10 ** Math.floor(Math.log10(raw));
  const step = [1, 2, 5, 10].find((factor) => factor * unit >= raw) * unit;
  const found = [];
  for (let value = Math.ceil(low / step) * step; value - step / 1e6 <= high; value += step) found.push(value);
  return found;
}

const short = (n) => (Math.abs(n) >= 10000 ? new Intl.NumberFormat('en', { notation: 'compact' }).format(n) : String(Number(n.toPrecision(6))));

function frame(label, width, height, low, high, format) {
  const y = (value) => height - BOTTOM - ((value - low) / (high - low || 1)) * (height - TOP - BOTTOM);
  const picture = svg('svg', { width, height, viewBox: `0 0 ${width} ${height}`, role: 'img', 'aria-label': label, class: 'chart' });
  for (const value of ticks(low, high)) {
    const text = svg('text', { x: LEFT - 8, y: y(value) + 4, 'text-anchor': 'end' });
    text.textContent = format(value);
    picture.append(svg('line', { x1: LEFT, x2: width, y1: y(value), y2: y(value) }), text);
  }
  return [picture, y];
}

// series: [{name, points: [[x, y], ...]}] with ascending x; a y that is null or infinite is a gap
export function lines(label, series, { width = 640, height = 160, format = short, formatX, minimum = 1 } = {}) {
  const all = series.flatMap((each) => each.points);
  const values = all.map((point) => point[1]).filter(Number.isFinite);
  const xs = all.map((point) => point[0]);
  const span = (list, f, start) => list.reduce((best, value) => f(best, value), start);
  const [low, high] = [Math.min(0, span(values, Math.min, Infinity)), span(values, Math.max, minimum)];
  const [first, last] = [span(xs, Math.min, Infinity), span(xs, Math.max, -Infinity)];
  const [picture, y] = frame(label, width, height, Number.isFinite(low) ? low : 0, high, format);
  const x = (value) => LEFT + ((value - first) / (last - first || 1)) * (width - LEFT - 4);
  series.forEach(({ points }, n) => {
    const step = Math.ceil(points.length / POINTS_MAX);
    let path = '';
    let pen = 'M';
    for (let i = 0; i < points.length; i += step) {
      if (!Number.isFinite(points[i][1])) pen = 'M';
      else {
        path += `${pen}${x(points[i][0]).toFixed(1)} ${y(points[i][1]).toFixed(1)}${pen === 'M' ? 'h0' : ''}`; // h0: a single point is visible
        pen = 'L';
      }
    }
    picture.append(svg('path', { d: path, class: `line line-${n}` }));
  });
  if (formatX && xs.length) {
    for (const [value, anchor] of [[first, 'start'], [last, 'end']]) {
      const text = svg('text', { x: x(value), y: height - 5, 'text-anchor': anchor });
      text.textContent = formatX(value);
      picture.append(text);
    }
  }
  return picture;
}

// rows: [[name, value], ...]
export function bars(label, rows, whole) {
  const shown = rows.slice(0, 40);
  const values = shown.map((row) => row[1]).filter(Number.isFinite);
  const [picture, y] = frame(label, whole, RESULT_HEIGHT, Math.min(0, ...values), Math.max(0, ...values), short);
  const width = (whole - LEFT) / shown.length;
  const every = Math.ceil(56 / width);
  shown.forEach(([name, value], i) => {
    const drawn = Number.isFinite(value) ? value : 0;
    const [top, bottom] = [y(Math.max(0, drawn)), y(Math.min(0, drawn))];
    const title = svg('title');
    title.textContent = `${name}: ${value}`;
    picture.append(svg('rect', { x: LEFT + i * width + width * 0.12, y: top, width: width * 0.76, height: Math.max(1, bottom - top), rx: 2 }, title));
    if (i % every === 0) {
      const text = svg('text', { x: LEFT + (i + 0.5) * width, y: RESULT_HEIGHT - 5, 'text-anchor': 'middle' });
      text.textContent = String(name).slice(0, Math.floor((width * every) / 6.5));
      picture.append(text);
    }
  });
  return picture;
}

// The chart of a result whose first column is what, and whose others are numbers; null if there is none to draw.
export function ofResult({ columns, rows }) {
  const width = Math.min(1100, innerWidth - 36);
  const numeric = columns.map((_, c) => rows.some((row) => row[c] !== null)
    && rows.every((row) => row[c] === null || typeof row[c] === 'number' || typeof row[c] === 'bigint'));
  const shown = columns.map((_, c) => c).filter((c) => c > 0 && numeric[c]).slice(0, 4);
  if (rows.length < 2 || !shown.length) return null;
  const time = !numeric[0] && rows.every((row) => /^\d{4}-\d\d-\d\d/.test(row[0]) && !Number.isNaN(Date.parse(row[0])));
  const legend = h('p', { class: 'legend' }, shown.map((c, n) => h('span', { class: `line-${n}` }, columns[c])));
  const label = `${shown.map((c) => columns[c]).join(', ')} by ${columns[0]}, ${count(rows.length)} rows`;
  if (!numeric[0] && !time) return h('figure', {}, bars(label, rows.map((row) => [row[0], Number(row[shown[0]] ?? 0)]), width), rows.length > 40 && h('figcaption', {}, 'The first 40 rows'));
  const at = (row) => (time ? Date.parse(row[0]) : Number(row[0]));
  const points = rows.filter((row) => row[0] !== null && Number.isFinite(at(row))).sort((a, b) => at(a) - at(b));
  const series = shown.map((c) => ({ name: columns[c], points: points.map((row) => [at(row), row[c] === null ? null : Number(row[c])]) }));
  const formatX = time ? (value) => new Date(value).toISOString().slice(0, 10) : short;
  return h('figure', {}, legend, lines(label, series, { width, height: RESULT_HEIGHT, formatX, minimum: -Infinity }));
}
