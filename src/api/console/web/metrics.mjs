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
