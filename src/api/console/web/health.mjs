// health — the state of the cluster in sentences: what is, why, and what to do.
import { count, plural } from './dom.mjs';

const BEHIND = 200; // log entries; fewer are on their way
const list = (names) => (names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`);
const nodesNamed = (members) => `${members.length === 1 ? 'Node' : 'Nodes'} ${list(members.map((each) => each.id))}`;

// nodes   from /nodes?ver=2&nonvoters&progress; each gets late: entries that it lacks, 0 for few
// status  store of /status of the node that answers this page, or undefined
// Returns {level: 'good', 'warn' or 'bad', short, title, notes: [text, ...]}.
export function health(nodes, status) {
  const voters = nodes.filter((each) => each.voter);
  const alive = voters.filter((each) => each.reachable);
  const dead = nodes.filter((each) => !each.reachable);
  const leader = nodes.find((each) => each.leader);
  const quorum = Math.floor(voters.length / 2) + 1;
  const newest = Math.max(0, ...nodes.map((each) => (leader ? leader : each).commit_index ?? 0));
  for (const each of nodes) each.late = !each.reachable ? 0 : each.behind ?? (newest - each.applied_index > BEHIND ? newest - each.applied_index : 0);
  const late = nodes.filter((each) => each.late);
  const notes = [];
  const add = (level, text) => { notes.push(text); worst = level === 'bad' || worst === 'bad' ? 'bad' : 'warn'; };
  let worst = 'good';

  if (!leader) {
    if (alive.length < quorum) {
      add('bad', `Writes fail, because ${quorum} of ${voters.length} voting nodes are needed and ${alive.length === 0 ? 'none' : count(alive.length)} can be reached. `
        + `Start ${list(dead.filter((each) => each.voter).map((each) => `node ${each.id}`))}. Reads of level "this node" still work.`);
    } else add('bad', 'Writes fail until the nodes have elected a leader. This takes a second or two. If it takes longer, look into the logs of the nodes.');
  }
  for (const each of late) {
    const why = each.behind_reason ?? (newest - each.commit_index <= BEHIND ? 'its database has not applied them yet' : 'they have not reached it');
    add('warn', `Node ${each.id} is ${plural(each.late, 'entry', 'entries')} behind: ${why}. It catches up by itself. If the number grows, compare its disk, `
      + 'processor and network with those of the other nodes.');
  }
  if (leader && dead.length) {
    const spare = alive.length - quorum;
    const left = dead.some((each) => each.voter)
      ? (spare > 0 ? ` The cluster tolerates the failure of ${plural(spare, 'more node')}.` : ' If one more voting node fails, writes stop.') : '';
    add('warn', `${nodesNamed(dead)} cannot be reached: ${dead[0].error.replace(/^dial tcp \S+ (connect: )?/, '')}.${left} Start ${dead.length === 1 ? 'it' : 'them'} again, or remove ${dead.length === 1 ? 'it' : 'them'} if ${dead.length === 1 ? 'it' : 'they'} will not return.`);
  }
  for (const each of nodes) if (each.problem) add('warn', `Node ${each.id}: ${each.problem}`);
  const snapshot = status?.snapshot;
  if (snapshot?.trouble) add(snapshot.serving === false ? 'bad' : 'warn', `The database of this node is damaged: ${snapshot.trouble}. It is repaired from the other nodes.`);
  if (status?.disk?.low && leader?.id === status.node_id) add('bad', 'The disk of this node is almost full, so only DELETE and DROP are accepted. Free some space, or enlarge the disk.');
  const reason = status?.conflict ?? status?.not_ready;
  if (reason && leader) add('bad', `This node is not ready: ${reason}.`);
  const versions = new Set(nodes.filter((each) => each.reachable).map((each) => each.version));
  if (versions.size > 1) notes.push(`The nodes have different versions: ${[...versions].join(', ')}. This is normal during an upgrade.`);
  if (leader && voters.length === 1 && nodes.length === 1) notes.push('This node has no copies elsewhere. With two more nodes the cluster survives the loss of any one of them.');
  if (leader && voters.length === 2 && !dead.length) notes.push('With two voting nodes, the failure of either stops all writes. Add a third.');

  const fresh = nodes.length - dead.length - late.length;
  const title = !leader ? 'The cluster has no leader' : nodes.length === 1 ? 'The node is up to date'
    : fresh === nodes.length ? `All ${nodes.length} nodes are up to date` : `${fresh} of ${nodes.length} nodes ${fresh === 1 ? 'is' : 'are'} up to date`;
  const short = !leader ? 'No leader' : nodes.length === 1 ? '1 node' : `${fresh} of ${nodes.length} nodes`;
  return { level: worst, short, title, notes };
}
