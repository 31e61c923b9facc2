// view_cluster — members, the state of the cluster in words, graphs, and what an operator does.
import { database, session, text } from './api.mjs';
import { applicationsParts } from './applications.mjs';
import { migrationsParts } from './migrations.mjs';
import { bytes, count, dialog, duration, h, plural, seconds, tell, update } from './dom.mjs';
import { monitor, onMonitor, refresh } from './monitor.mjs';
import { runningParts } from './running.mjs';
import { eventsParts, graphsParts, jobsParts } from './timeline.mjs';
import { upkeepButtons } from './upkeep.mjs';
import { writersParts } from './writers.mjs';

const ICONS = { good: '✓', warn: '!', bad: '✕' };
const address = (url) => url?.replace(/^https?:\/\//, '');

export class ClusterView {
  constructor() {
    this.summary = h('div', { class: 'summary', role: 'status' });
    this.members = h('div', { class: 'members' });
    this.applications = h('div', { class: 'applications', hidden: true });
    this.writers = h('div', { class: 'writers', hidden: true });
    this.running = h('div', { class: 'running', hidden: true });
    this.graphs = h('div', { class: 'graphs' });
    this.jobs = h('div', { class: 'jobs' });
    this.events = h('div', { class: 'events' });
    this.facts = h('div');
    this.element = h('section', { class: 'cluster', 'aria-label': 'Cluster' }, this.summary, this.members, upkeepButtons(), this.applications, this.running, this.writers,
      this.jobs, this.graphs, this.events, this.facts);
    onMonitor(() => this.element.isConnected && this.draw());
  }

  show() {
    monitor.close = true;
    if (monitor.health) this.draw();
    refresh();
  }

  hide() { monitor.close = false; }

  draw() {
    const { level, title, notes } = monitor.health;
    this.summary.className = `summary ${level}`;
    const words = [h('span', { class: 'sign', 'aria-hidden': 'true' }, ICONS[level]), h('div', {}, h('h1', {}, title), notes.map((each) => h('p', {}, h('strong', {}, each.heading), ` – ${each.text}`)))];
    const key = JSON.stringify([title, notes]);
    if (key !== this.said) this.summary.replaceChildren(...words); // unchanged text is not read out again
    this.said = key;
    const headings = String(notes.map((each) => each.heading));
    this.summary.ariaLive = headings && headings === this.headings ? 'off' : 'polite'; // nor is a change of the figures
    this.headings = headings;
    if (monitor.status) this.drawMembers(); // also after an error: the table has the links to the other nodes
    this.writers.hidden = this.running.hidden = Boolean(monitor.error) || !monitor.running;
    update(this.applications, ...(monitor.error ? [] : [...migrationsParts(), ...applicationsParts()]));
    this.applications.hidden = !this.applications.firstChild;
    this.jobs.hidden = Boolean(monitor.error);
    if (monitor.error) return;
    if (monitor.writers) update(this.writers, ...writersParts());
    if (monitor.running) update(this.running, ...runningParts());
    update(this.jobs, ...jobsParts());
    this.graphs.replaceChildren(...graphsParts(this.graphs.clientWidth));
    update(this.events, ...eventsParts());
    this.drawFacts();
  }

  // ---- members

  drawMembers() {
    const self = monitor.status.store.node_id;
    const led = monitor.nodes.some((each) => each.leader);
    const state = (each) => {
      if (monitor.error) return h('span', { class: 'muted' }, 'unknown');
      if (!each.reachable) return h('span', { class: 'bad' }, 'cannot be reached');
      const note = monitor.health.notes.find(({ node }) => node === each.id);
      if (note) return h('span', { class: note.level }, note.label);
      if (!led) return h('span', { class: 'warn' }, 'has no leader');
      if (each.behind) return h('span', { class: 'warn' }, `${plural(each.behind, 'entry', 'entries')} behind`);
      return h('span', { class: 'good' }, 'up to date');
    };
    const role = (each) => (each.leader ? 'Leader' : each.voter ? 'Follower' : 'Read replica');
    const size = (value) => (value ? bytes(value) : '–');
    const contact = ({ leader, last_contact_ms: ms }) => (monitor.error || leader || ms === undefined ? '–' : `${ms < 1000 ? `${ms} ms` : seconds(ms / 1000)} ago`);
    const link = (each) => (each.reachable && each.api_addr && each.id !== self
      ? h('a', { href: `${each.api_addr}/console/${location.search}#cluster`, title: 'Open the console of this node' }, address(each.api_addr)) : address(each.api_addr) || each.addr);
    const columns = [ // title, content, class
      ['Role', role], ['State', state], ['Last contact', contact, 'wide'], ['Disk', (each) => size(each.dir_size), 'wide'],
      ['Memory', (each) => size(each.memory), 'wide'], ['Release', (each) => each.version || '–', 'wide'], ['Address', link, 'wide'],
    ];
    const titles = [['Node'], ...columns, [h('span', { class: 'offscreen' }, 'Actions')]].map(([title, , kind]) => h('th', { scope: 'col', class: kind }, title));
    update(this.members, h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, titles)),
      h('tbody', {}, monitor.nodes.map((each) => h('tr', {}, h('th', { scope: 'row' }, each.id, each.id === self && h('small', { class: 'muted' }, ' this node')),
        columns.map(([, content, kind]) => h('td', { class: kind }, content(each))),
        h('td', { class: 'actions' },
          session.may.leader && led && each.voter && !each.leader && each.reachable && h('button', { 'aria-label': `Make leader: node ${each.id}`, onclick: () => this.lead(each) }, 'Make leader'),
          session.may.remove && led && monitor.nodes.length > 1 && h('button', { 'aria-label': `Remove node ${each.id}`, onclick: () => this.remove(each.id) }, 'Remove…')))))));
  }

  async lead(member) {
    const done = await dialog(`Make node ${member.id} the leader?`, h('p', {}, 'Writes wait for less than a second while the leader changes. Nothing is lost.'), [['', 'Cancel', ''], ['yes', 'Make leader', 'primary']],
      (_, job) => text('POST', '/leader?wait', { job, type: 'application/json', body: JSON.stringify({ id: member.id }) }).then(() => ''));
    if (done) tell(`Node ${member.id} leads`);
    refresh();
  }

  async remove(id) {
    const member = monitor.nodes.find((each) => each.id === id);
    const voters = monitor.nodes.filter((each) => each.voter).length - (member.voter ? 1 : 0);
    const effects = [`Node ${member.id} no longer gets changes and has no vote. Its process goes on running, and its files stay.`,
      member.voter && `${plural(voters, 'voting node')} ${voters === 1 ? 'remains' : 'remain'}: ${voters < 3 ? 'the cluster then tolerates no failure.' : `the cluster then tolerates the failure of ${Math.floor((voters - 1) / 2)}.`}`,
      member.leader && 'It is the leader now: another node takes over first.', 'To bring it back, delete its directory and start it with -join.'];
    const done = await dialog(`Remove node ${member.id} from the cluster?`, effects.filter(Boolean).map((each) => h('p', {}, each)), [['', 'Cancel', ''], ['yes', `Remove node ${member.id}`, 'danger']],
      (_, job) => text('DELETE', '/remove', { job, type: 'application/json', body: JSON.stringify({ id: member.id }) }).then(() => ''));
    if (done) tell(`Node ${member.id} was removed`);
    refresh();
  }

  // ---- numbers

  drawFacts() {
    const { status: { store, node, build, auto_backups: backups }, metrics } = monitor;
    const ago = (time) => (Date.parse(time) > 0 ? `${seconds(Math.max(1, (Date.now() - Date.parse(time)) / 1000))} ago` : 'never');
    const uploaded = (time) => (store.raft.state === 'Leader' ? ago(time) : 'see the leader');
    const expiry = (use) => {
      const unix = metrics.get(`certificate_expiry_timestamp_seconds{use="${use}"}`);
      return unix && `until ${new Date(unix * 1000).toISOString().slice(0, 10)}`;
    };
    const contact = store.raft.last_contact;
    const facts = [
      [database ? 'Default database' : 'Database', bytes(metrics.get('db_bytes'))], ['Free pages in it', bytes(metrics.get('db_free_bytes'))], ['Data directory', bytes(store.dir_size)],
      ['Memory', metrics.has('memory_bytes') && bytes(metrics.get('memory_bytes'))], ['Running for', seconds(duration(node.uptime))],
      ['Last contact', store.raft.state === 'Leader' ? 'is the leader' : contact === 'never' ? 'never' : `${seconds(duration(contact))} ago`],
      ['Connections', count(metrics.get('http_connections'))], ['Writes in progress', count(store.pending_writes)], ['Reads waiting', count(store.pending_reads)],
      ['Log entry', count(store.raft.applied_index)], ['SQLite', store.sqlite3.version], ['Release', build.release], ['Compatible with', build.compatible_with],
      ['Backup up to date', backups ? uploaded(backups.last_current_time) : 'not configured'],
      ['Archive up to date', backups?.archive ? uploaded(backups.archive.last_success_time) : 'not configured'],
      ['Newest restorable moment', backups && uploaded(backups.restorable_time)],
      ['Backup verified', backups && (backups.verification ? uploaded(backups.verification.time) : 'turned off')],
      ['HTTP certificate', expiry('http')], ['Node certificate', expiry('node')],
    ];
    update(this.facts, h('h2', {}, `Node ${store.node_id}, which serves this page`), h('dl', { class: 'facts' }, facts.filter(([, value]) => value).map(([title, value]) => h('div', {}, h('dt', {}, title), h('dd', {}, value)))));
  }
}
