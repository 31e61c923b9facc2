// metrics — reads the text of /metrics.

// Families of /metrics: name{labels} → number.
export function metrics(answer) {
  const found = new Map();
  for (const line of answer.split('\n')) {
    if (line === '' || line[0] === '#') continue;
    const end = line.lastIndexOf(' ');
    found.set(line.slice(8, end), Number(line.slice(end + 1))); // 8: "rqlited_"
  }
  return found;
}

// A quantile of what a histogram counted between two samples, in seconds; null if that is nothing.
export function quantile(name, now, before, share) {
  const total = now.get(`${name}_count`) - before.get(`${name}_count`);
  if (!total) return null;
  let [low, seen] = [0, 0];
  for (const [key, value] of now) {
    if (!key.startsWith(`${name}_bucket`)) continue;
    const bound = Number(/le="([^"]*)"/.exec(key)[1].replace('+Inf', 'Infinity'));
    const count = value - (before.get(key) ?? 0);
    if (count >= total * share) return Number.isFinite(bound) ? low + (bound - low) * ((total * share - seen) / (count - seen || 1)) : low;
    [low, seen] = [bound, count];
  }
  return low;
}
