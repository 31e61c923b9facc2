// The rules for all JavaScript, checked by tools/lint. Patterns begin at the top of the tree.
import js from '@eslint/js';
import globals from 'globals';

const CONSOLE = ['src/api/console/web/**'];

export default [
  js.configs.recommended,
  { rules: { 'no-nested-ternary': 'error' } }, // as tools/conditionals.py demands of C and Python
  { files: CONSOLE, languageOptions: { globals: globals.browser } },
  { ignores: CONSOLE, languageOptions: { globals: globals.node } },
];
