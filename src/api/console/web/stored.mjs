// stored — values as SQLite stores them, in the forms in which json.mjs reads the rows of `exact_values`. It needs no browser.
import { Digits } from './json.mjs';

/** @typedef {{text: number[]}} InvalidText The bytes of a text that is not UTF-8. */
/** @typedef {null | string | number | bigint | Digits | number[] | InvalidText} Value An array is a BLOB. */

/** @type {(value: unknown) => value is number[]} */
export const isBlob = Array.isArray;

/**
 * @param {unknown} value
 * @returns {value is number | bigint | Digits}
 */
export const isNumber = (value) => typeof value === 'number' || typeof value === 'bigint' || value instanceof Digits;

/**
 * @param {any} value
 * @returns {value is InvalidText}
 */
export const isInvalidText = (value) => Array.isArray(value?.text);

/** @param {Iterable<number>} bytes */
export const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

/**
 * The whole value as text. NULL is empty.
 * @param {Value} value
 */
export function full(value) {
  if (isBlob(value)) return `x'${hex(value)}'`;
  if (isInvalidText(value)) return value.text.map((byte) => (byte < 128 ? String.fromCharCode(byte) : `\\x${hex([byte])}`)).join('');
  return String(value ?? '');
}

/**
 * The storage class of a value in SQLite's order, and what is compared within that class.
 * @param {Value} value
 * @returns {[number, number | bigint | string]}
 */
export function sortKey(value) {
  if (value === null) return [0, 0];
  if (isNumber(value)) return [1, value instanceof Digits ? Number(value) : value];
  return isBlob(value) ? [3, hex(value)] : [2, full(value)];
}
