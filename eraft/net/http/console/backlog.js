// The charts of a queue's backlog: a small one in its row, and a large one above its jobs.
// `it` is one of the document's `job_queues`. The points, `runs` and `chart` are those of charts.js.

const WAITING = SEEN + 1;  // the column that this file adds to a point
const SMALL_WIDTH = 120, SMALL_HEIGHT = 20, LARGE_HEIGHT = 150;

// The waiting jobs in the time that the charts show, with null where the node has no sample.
const backlogOf = (it) => [...it.backlog, it.waiting].slice(-RANGES[range]);
const highest = (values) => Math.max(...values.map((value) => value ?? 0));

// Each small chart has a scale of its own, from 0 to the highest backlog of its queue.
function smallBacklog(it) {
  const values = backlogOf(it), top = highest(values);
  if (it.name === null || values.every((value) => value === null)) return known(null);
  const span = Math.max(values.length, MIN_POINTS) - 1;
  const x = (n) => (SMALL_WIDTH * (1 - (values.length - 1 - n) / span)).toFixed(1);
  const y = (n) => (SMALL_HEIGHT * (1 - values[n] / (top || 1))).toFixed(1);
  const sampled = runs(values, (value) => value !== null);
  const line = (run) => `M${run.map((n) => `${x(n)},${y(n)}`).join("L")}`;
  const area = (run) => `${line(run)}V${SMALL_HEIGHT}H${x(run[0])}Z`;
  const words = `At most ${count(top)} waiting`;
  return make("span.backlog", { role: "img", title: words, "aria-label": words },
    make("svg", { viewBox: `0 0 ${SMALL_WIDTH} ${SMALL_HEIGHT}`, preserveAspectRatio: "none" },
      make("path.between", { d: sampled.map(area).join("") }),
      make("path", { d: sampled.map((run) => `${line(run)}h0`).join("") })));
}

function largeBacklog(it, found, width) {
  const values = backlogOf(it);
  if (values.every((value) => value === null)) return [];
  // The cluster's own points mark the times at which keys were not served.
  const points = values.map((value, n) => Object.assign([...found.points.at(n - values.length) ?? []],
    { [SEEN]: value !== null, [WAITING]: value ?? 0 }));
  const now = it.waiting === null ? "–" : count(it.waiting), top = count(highest(values));
  return [make("figure", { role: "img", "aria-label": `Backlog: ${now} waiting, at most ${top}.` },
    make("figcaption", make("p", make("span", make("b", now), ` waiting, at most ${top}`))),
    chart({ lines: [[WAITING]] }, { points, interval: found.moment_s * 1000, end: found.time_ms }, width, LARGE_HEIGHT))];
}
