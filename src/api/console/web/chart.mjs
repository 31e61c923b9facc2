// chart — lines over time or numbers, and bars for names, as SVG.
import { count, h, plural, svg } from './dom.mjs';
import { full, isNumber } from './stored.mjs';

const [LEFT, TOP, BOTTOM] = [56, 10, 22]; // pixels around the drawing
const SERIES_MAX = 8; // console.css has as many colours
const BAR_ROWS_MAX = 40;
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

// Of the points within one pixel, only the first, the lowest, the highest and the last change the picture. Gaps stay.
export function thinned(points, pixelOf) {
  const kept = [];
  for (let from = 0, to; from < points.length; from = to) {
    const isSame = (point) => pixelOf(point[0]) === pixelOf(points[from][0]) && Number.isFinite(point[1]) === Number.isFinite(points[from][1]);
    let [lowest, highest] = [from, from];
    for (to = from + 1; to < points.length && isSame(points[to]); to++) {
      if (points[to][1] < points[lowest][1]) lowest = to;
      if (points[to][1] > points[highest][1]) highest = to;
    }
    for (const i of new Set([from, Math.min(lowest, highest), Math.max(lowest, highest), to - 1])) kept.push(points[i]);
  }
  return kept;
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
    let path = '';
    let pen = 'M';
    for (const [at, value] of thinned(points, (each) => Math.round(x(each)))) {
      if (!Number.isFinite(value)) pen = 'M';
      else {
        path += `${pen}${x(at).toFixed(1)} ${y(value).toFixed(1)}${pen === 'M' ? 'h0' : ''}`; // h0: a single point is visible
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

const asNumber = (value) => (value === null ? null : Number(value));

// A group of bars for each row. names: of the series; rows: [[name, value of each series, ...], ...]
function bars(label, names, rows, whole) {
  const numbers = rows.flatMap((row) => row.slice(1)).map(asNumber).filter(Number.isFinite);
  const [picture, y] = frame(label, whole, RESULT_HEIGHT, Math.min(0, ...numbers), Math.max(0, ...numbers), short);
  const width = (whole - LEFT) / rows.length;
  const barWidth = (width * 0.76) / names.length;
  const every = Math.ceil(56 / width);
  rows.forEach(([name, ...values], i) => {
    values.forEach((value, n) => {
      const number = asNumber(value);
      if (!Number.isFinite(number)) return;
      const [top, bottom] = [y(Math.max(0, number)), y(Math.min(0, number))];
      picture.append(svg('rect', { x: LEFT + (i + 0.12) * width + n * barWidth, y: top, width: barWidth, height: Math.max(1, bottom - top), rx: 2, class: `line-${n}` },
        svg('title', {}, `${name}, ${names[n]}: ${value}`)));
    });
    if (i % every === 0) {
      picture.append(svg('text', { x: LEFT + (i + 0.5) * width, y: RESULT_HEIGHT - 5, 'text-anchor': 'middle' }, name.slice(0, Math.floor((width * every) / 6.5))));
    }
  });
  return picture;
}

// A time without a zone is in UTC, as for SQLite's functions. NaN if the value is no time.
function timeOf(value) {
  const [, day, time = '00:00', zone = 'Z'] = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d[:.\d]*) ?(Z|[-+]\d\d:\d\d)?)?$/.exec(value) ?? [];
  return day ? Date.parse(`${day}T${time}${zone}`) : NaN;
}

// A picture, and a sentence about the rows that it lacks. shown: indexes of the columns to draw.
function drawn(label, { columns, rows }, shown) {
  const width = Math.min(1100, innerWidth - 36);
  const firsts = rows.map((row) => row[0]).filter((value) => value !== null);
  const positionOf = firsts.every(isNumber) ? Number : timeOf;
  if (firsts.some((value) => Number.isNaN(positionOf(value)))) {
    const groups = rows.slice(0, BAR_ROWS_MAX).map((row) => [full(row[0] ?? 'NULL'), ...shown.map((c) => row[c])]);
    return [bars(label, shown.map((c) => columns[c]), groups, width), rows.length > BAR_ROWS_MAX && `The first ${BAR_ROWS_MAX} rows.`];
  }
  const placed = rows.filter((row) => row[0] !== null).map((row) => [positionOf(row[0]), row]).filter(([at]) => Number.isFinite(at)).sort(([a], [b]) => a - b);
  const series = shown.map((c) => ({ name: columns[c], points: placed.map(([at, row]) => [at, asNumber(row[c])]) }));
  const formatX = (position) => full(placed.find(([at]) => at === position)[1][0]);
  return [lines(label, series, { width, height: RESULT_HEIGHT, formatX, minimum: -Infinity }),
    placed.length < rows.length && `Without ${plural(rows.length - placed.length, 'row')} whose ${columns[0]} is NULL or infinite.`];
}

// The chart of a result whose first column is what, and whose others are numbers; null if there is none to draw. It names all that it leaves out.
export function ofResult(result) {
  const { columns, rows } = result;
  const others = columns.map((_, c) => c).slice(1);
  const isNumeric = (c) => rows.some((row) => row[c] !== null) && rows.every((row) => row[c] === null || isNumber(row[c]));
  const shown = others.filter(isNumeric).slice(0, SERIES_MAX);
  if (rows.length < 2 || !shown.length) return null;
  const omitted = others.filter((c) => !shown.includes(c)).map((c) => columns[c]);
  const [picture, omittedRows] = drawn(`${shown.map((c) => columns[c]).join(', ')} by ${columns[0]}, ${count(rows.length)} rows`, result, shown);
  return h('figure', {}, h('p', { class: 'legend' }, shown.map((c, n) => h('span', { class: `line-${n}` }, columns[c]))), picture,
    h('figcaption', { class: 'muted' }, omittedRows, omitted.length > 0 && ` Not drawn: ${omitted.join(', ')}.`));
}
