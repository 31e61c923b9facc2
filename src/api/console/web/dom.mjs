// dom — creates elements. Data becomes text nodes and attributes only, never markup.
import { Job } from './job.mjs';

// h('button', {class: 'primary', onclick: run, disabled: false}, 'Run'): attributes that are false, null or undefined are left out.
/** @type {<K extends keyof HTMLElementTagNameMap>(tag: K, attributes?: Record<string, any>, ...children: any[]) => HTMLElementTagNameMap[K]} */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) element.addEventListener(name.slice(2), value);
    else if (name === 'value' || name === 'checked') element[name] = value;
    else if (value === true) element.setAttribute(name, '');
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

export function svg(tag, attributes = {}, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// Like replaceChildren, but equal nodes stay, and with them the focus, a selection and a click in progress. They keep their listeners, so the
// attributes of a button must identify its object.
export function update(parent, ...children) {
  children.forEach((child, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) update(old, ...child.childNodes);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

// A labeled <select>. options: [[value, text], ...].
export function select(label, options, attributes = {}) {
  const list = h('select', { 'aria-label': label, title: label, ...attributes },
    options.map(([value, text]) => h('option', { value }, text)));
  if (attributes.value !== undefined) list.value = attributes.value;
  return list;
}

// A modal dialog. The promise resolves with the value of the button that closed it, or '' after Escape.
// buttons: [[value, text, class], ...]; check(value, job) may return a promise: a text keeps the dialog open and is shown.
// While check runs, Escape and the button without a value cancel its job (job.mjs), and the dialog stays until the outcome is known.
/** @type {(title: string, body: any, buttons?: string[][], check?: (value: string, job: Job) => any) => Promise<string>} */
export function dialog(title, body, buttons = [['', 'Close', '']], check = () => '') {
  return new Promise((resolve) => {
    const problem = h('p', { class: 'error', role: 'alert', hidden: true });
    const progress = h('p', { class: 'progress muted', role: 'status', hidden: true });
    const content = h('div', { class: 'body' }, body);
    let job = null;
    let result = '';
    const setJob = (next) => {
      job = next;
      content.inert = Boolean(job);
      for (const button of box.querySelectorAll('.buttons button')) button.disabled = Boolean(job && button.value);
      progress.hidden = true;
    };
    const close = (value) => {
      result = value;
      box.close();
    };
    const submit = async (value) => {
      const focused = document.activeElement;
      const own = new Job((text, share) => {
        if (job !== own) return;
        progress.hidden = false;
        progress.replaceChildren(text, h('progress', { 'aria-label': 'Progress', ...(Number.isFinite(share) && { value: share }) }));
      });
      setJob(own);
      problem.hidden = true;
      const outcome = await Promise.resolve().then(() => check(value, own)).catch((error) => error);
      setJob(null);
      if (outcome?.name === 'AbortError') {
        tell('Canceled. Nothing was changed.');
        close('');
      } else if (outcome) {
        Object.assign(problem, { textContent: outcome.message ?? outcome, hidden: false });
        focused.focus();
      } else {
        close(own.signal.aborted ? dialog(title, h('p', { role: 'alert' }, 'It was too late to cancel: this has been carried out.')).then(() => value) : value);
      }
    };
    const press = (value) => {
      if (job) job.cancel();
      else if (value) submit(value);
      else close('');
    };
    const box = h('dialog', {
      'aria-label': title,
      onkeydown: (event) => {
        if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) box.querySelector('[type=submit]')?.click();
        event.stopPropagation();
      },
      onclose: () => {
        if (job) { // a page cannot always prevent that Escape closes a dialog
          box.showModal();
          job.cancel();
          return;
        }
        box.remove();
        resolve(result);
      },
    }, h('form', { onsubmit: (event) => event.preventDefault() }, h('h2', {}, title), content, progress, problem,
      h('div', { class: 'buttons' }, buttons.map(([value, text, kind]) => h('button', {
        type: /primary|danger/.test(kind) ? 'submit' : 'button', class: kind, value, onclick: () => press(value),
      }, text)))));
    document.body.append(box);
    box.showModal();
  });
}

// A fast write is complete before the second click of a double click, or before a held key repeats. Neither may start another one.
export function ignoreRepeatedInput() {
  const ignore = (event) => {
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener('click', (event) => event.detail > 1 && event.target.closest('button.primary, dialog .buttons button') && ignore(event), true);
  addEventListener('keydown', (event) => event.repeat && event.key === 'Enter' && (event.ctrlKey || event.metaKey || !event.target.matches('textarea')) && ignore(event), true);
}

let toast;
// A short message at the bottom of the page, also for screen readers.
export function tell(text) {
  toast ??= document.getElementById('toast');
  toast.textContent = text;
  toast.classList.add('shown');
  clearTimeout(toast.timer);
  toast.timer = setTimeout(() => toast.classList.remove('shown'), 4000);
}

export function download(name, parts, type) {
  const url = URL.createObjectURL(parts instanceof Blob ? parts : new Blob(parts, { type }));
  h('a', { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60000);
}

export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch { // no permission, or a page without HTTPS
    const area = h('textarea', { class: 'offscreen' });
    area.value = text;
    (document.querySelector('dialog[open]') ?? document.body).append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  tell('Copied');
}

// 1234567 → "1,234,567"; bytes → "1.2 MB"; seconds → "3.4 ms".
export const count = (n) => n.toLocaleString('en');
export function bytes(n) {
  if (n < 1000) return `${n} B`;
  const unit = Math.min(Math.floor(Math.log10(n) / 3), 4);
  const value = n / 1000 ** unit;
  return `${value < 10 ? value.toFixed(1) : Math.round(value)} ${['', 'kB', 'MB', 'GB', 'TB'][unit]}`;
}
export function seconds(s) {
  if (s < 0.001) return `${Math.round(s * 1e6)} µs`;
  if (s < 1) return `${(s * 1000).toFixed(s < 0.01 ? 2 : s < 0.1 ? 1 : 0)} ms`;
  if (s < 120) return `${s.toFixed(s < 10 ? 2 : 0)} s`;
  if (s < 7200) return `${Math.round(s / 60)} min`;
  return s < 172800 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}
// "1h2m3.5s" and "3.008192475s", as /status writes times, in seconds
export const duration = (written) => [...String(written).matchAll(/([\d.]+)(h|ms|m|µs|s)/g)].reduce((sum, [, n, unit]) => sum + n * { h: 3600, m: 60, s: 1, ms: 1e-3, µs: 1e-6 }[unit], 0);
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;
