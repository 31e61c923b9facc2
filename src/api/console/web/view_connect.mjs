// view_connect — the URL of the database, and a line for each driver.
import { database, session } from './api.mjs';
import { copy, h, select } from './dom.mjs';
import { connection } from './drivers.mjs';
import { monitor, onMonitor } from './monitor.mjs';

const WAYS = {
  HTTP: "It uses rqlite's HTTP API. Each request commits by itself.",
  libSQL: "It uses libSQL's protocol, which has transactions.",
  run: 'It uses the SQLite of the system. Start the program with:',
  mount: 'It uses its own SQLite, on a mount. Create the directory /data, and start the program with:',
};

const line = (text) => h('div', { class: 'line' }, h('pre', { class: 'code', tabindex: '0' }, text), h('button', { 'aria-label': `Copy: ${text}`, onclick: () => copy(text) }, 'Copy'));

// The address of this page comes first, because it is known to work, also through a balancer.
function origins() {
  const self = monitor.status?.store.node_id;
  const others = monitor.nodes.filter((each) => each.id !== self && /^https?:\/\/[\w.:[\]-]+$/.test(each.api_addr)).map((each) => each.api_addr);
  return [...new Set([location.origin, ...others])];
}

export class ConnectView {
  constructor() {
    this.element = h('section', { class: 'cluster connect', 'aria-label': 'Connect' });
    this.language = 'Python';
    onMonitor(() => this.element.isConnected && String(origins()) !== this.drawn && this.show());
  }

  show() {
    const { user, may } = session;
    // The name comes from the address of the page, and must not add anything to a command.
    const chosen = session.database.replace(/[^\w-]/g, '_');
    const { url, commands, drivers: all } = connection({ origins: origins(), database: database === null ? null : chosen, file: chosen, user });
    const permitted = { HTTP: true, libSQL: may.query, run: may.pages, mount: may.pages };
    const drivers = all.filter((each) => permitted[each.way]);
    const languages = [...new Set(drivers.map((each) => each.language))].map((each) => [each, each]);
    if (!drivers.some((each) => each.language === this.language)) this.language = drivers[0].language;
    const choose = ({ target }) => {
      this.language = target.value;
      this.show();
      this.element.querySelector('select').focus();
    };
    const driver = ({ driver: name, way, line: text }) => h('div', {}, h('h2', {}, name), line(text), h('p', { class: 'muted' }, WAYS[way]), commands[way] && line(commands[way]));
    this.drawn = String(origins());
    this.element.replaceChildren(
      h('div', {}, h('h1', {}, `Connect to ${database || chosen !== 'default' ? `the database ${chosen}` : 'this cluster'}`), line(url),
        h('p', { class: 'muted' }, 'Any node accepts reads and writes. A client that takes only one address needs a load balancer to survive the loss of that node.'),
        user && h('p', { class: 'muted' }, 'Replace PASSWORD with your password; within a URL, percent-encode it. An application should have a user of its own.'),
        location.protocol === 'https:' && h('p', { class: 'muted' }, 'If your cluster has its own certificate authority, name its file in ',
          h('code', {}, 'RQLITE_CA_CERT'), ' for rqlite, in ', h('code', {}, 'NODE_EXTRA_CA_CERTS'), ' for Node.js, and in ', h('code', {}, 'SSL_CERT_FILE'), ' for the others.')),
      h('div', {}, h('h2', {}, 'Shell'), line(commands.shell)),
      may.query ? h('div', {}, h('h2', {}, 'curl'), line(commands.curl)) : '',
      h('label', {}, 'Language ', select('Language', languages, { value: this.language, onchange: choose })),
      ...drivers.filter((each) => each.language === this.language).map(driver),
    );
  }
}
