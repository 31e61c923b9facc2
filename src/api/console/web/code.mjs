// code — SQL text in colours, to be read.
import { h } from './dom.mjs';
import { tokens } from './sql.mjs';

export const spans = (text) => tokens(text).map(({ kind, text: part }) => (
  kind === 'space' || kind === 'other' || kind === 'word' ? part : h('span', { class: kind }, part)));

export const code = (text) => h('pre', { class: 'code', tabindex: '0' }, spans(text ?? ''));
