// activity — merges what the members report in /activity and /db/running. It needs no browser.

const SAME_EVENT_MS = 10000; // the members notice an event at slightly different times
const GAP_MS = 15000; // a sample that took longer is of a paused process
const DELAY_MS = 4000; // of a report on its way to the page
const HOUR_MS = 3600000;
const PROCESSES_MAX = 20; // of one member, whose reports are kept
const AGE_MIN_S = 0.1; // most shorter requests are complete before the page is drawn

// The time at which the process of a report has started; -Infinity if it has had too many events since.
const startOf = ({ at, report }) => at - (report.events.find((each) => each.kind === 'start')?.age_ms ?? Infinity);

// known   name → {at, report, isOld, earlier}: the last report of each member, the time of the browser at which it arrived, whether it has missed a later one,
//         and the last {at, report} of each of its earlier processes. A node loses its history when it restarts, so only the page has those.
// nodes   the member "nodes" of /activity
// names   of the present members
// Returns the new `known`. A member that has not answered keeps its last report, without its jobs.
export function remember(known, nodes, names, now) {
  const entryOf = (name) => {
    const last = known.get(name);
    if (!Object.hasOwn(nodes, name)) return last && { ...last, isOld: true, report: { ...last.report, jobs: [] } };
    const fresh = { at: now, report: nodes[name] };
    const ended = last && startOf(fresh) - startOf(last) > DELAY_MS ? [{ at: last.at, report: last.report }] : [];
    return { ...fresh, earlier: [...last?.earlier ?? [], ...ended].slice(-PROCESSES_MAX) };
  };
  return new Map(names.map((name) => [name, entryOf(name)]).filter(([, entry]) => entry));
}

// Returns a line for each member over the last hour: [{name, points: [[time, value], ...]}]. valueOf(field) computes a value from the fields of a sample.
export function series(known, valueOf) {
  const since = Math.max(...[...known.values()].map(({ at }) => at)) - HOUR_MS;
  const pointsOf = ({ at, report: { samples } }) => samples.age_ms.map((age, i) => [at - age, samples.duration_ms[i] > GAP_MS ? null : valueOf((field) => samples[field][i])]);
  return [...known].map(([name, entry]) => ({
    name,
    points: [...entry.earlier.flatMap((each) => [...pointsOf(each), [each.at, null]]), ...pointsOf(entry)].filter(([at]) => at >= since),
  }));
}

// Returns the events of all members, the newest first: [{at, severity, text, cause}]. An event that several have recorded is listed once.
export function events(known) {
  const all = [...known].flatMap(([reporter, entry]) => [...entry.earlier, entry]
    .flatMap(({ at, report }) => report.events.map((each) => ({ ...each, reporter, at: at - each.age_ms }))));
  const listed = [];
  for (const event of all.sort((a, b) => a.at - b.at)) {
    // A node that starts later records the leader of the present term then.
    const isRepeated = (other) => other.text === event.text && (event.kind === 'leader' || (other.reporter !== event.reporter && event.at - other.at < SAME_EVENT_MS));
    if (!listed.some(isRepeated)) listed.push(event);
  }
  return listed.reverse();
}

// Returns the requests and transactions in the member "nodes" of /db/running?cluster, each with its node, the oldest first. A forwarded request is
// left out if the leader has answered, because that lists it too. secondsOf converts a duration.
export function running(nodes, leader, secondsOf) {
  const isListed = (each) => secondsOf(each.age) >= AGE_MIN_S && !(each.state === 'forwarded' && Object.hasOwn(nodes, leader));
  return Object.entries(nodes).flatMap(([node, { requests = [], transactions = [] }]) => [
    ...requests.filter(isListed).map((each) => ({ ...each, node, kind: 'request' })),
    ...transactions.map((each) => ({ ...each, node, kind: 'transaction' })),
  ]).sort((a, b) => secondsOf(b.age) - secondsOf(a.age));
}
