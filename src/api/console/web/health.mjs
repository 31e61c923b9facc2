// health — the conditions of GET /health, in the words of the page. Only the nodes judge.
import { plural } from './dom.mjs';

const words = (name) => (name[0].toUpperCase() + name.slice(1)).replaceAll('_', ' ').replace('Cpu', 'CPU');
const heading = ({ name, node }) => (node ? `${words(name)}: node ${node}` : words(name));
const levelOf = ({ severity }) => (severity === 'critical' ? 'bad' : 'warn');

function census(nodes) {
  if (nodes.length === 1) return { short: '1 node', title: 'The node is up to date' };
  const fresh = nodes.filter((each) => each.reachable && !each.behind).length;
  const short = `${fresh} of ${nodes.length} nodes`;
  if (fresh === nodes.length) return { short, title: `All ${fresh} nodes are up to date` };
  return { short, title: `${short} ${fresh === 1 ? 'is' : 'are'} up to date` };
}

// conditions  from /health, the worst first
// nodes       from /nodes?ver=2&nonvoters&progress
// Returns {level: 'good', 'warn' or 'bad', short, title, notes: [{level, node, label, heading, text}, ...]}.
export function health(conditions, nodes) {
  const notes = conditions.map((each) => ({ level: levelOf(each), node: each.node, label: words(each.name), heading: heading(each), text: `${each.cause}. ${each.remedy}` }));
  if (!notes.length) return { level: 'good', ...census(nodes), notes };
  const [{ level, label }] = notes;
  return { level, short: label, title: level === 'bad' ? label : `${census(nodes).title}, with ${plural(notes.length, 'warning')}`, notes };
}
