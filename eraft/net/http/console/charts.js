// The console's charts of the last hour. Each interval has one point, which also shows the busiest
// and the slowest second in it.

// The indices of a point's fields, in the order of `Point` in node/monitoring/cluster_history.py.
const COMMANDS = 0, PEAK = 1, READ = 2, WRITE = 4, SYNC = 6, UNSERVED = 10, SEEN = 11;
const LEFT = 60, RIGHT = 6, TOP = 8, BOTTOM = 20;
const MIN_POINTS = 12;  // A chart has room for this many points, even right after the start.

// Of two lines in a chart, the first is the faint one.
const commands = [[PEAK, "busiest second"], [COMMANDS, "mean"]];
const latencies = (first) => [[first, "p50"], [first + 1, "p99"]];
const CHARTS = [
  { title: "Commands", unit: "per second", lines: commands, show: count },
  { title: "Reads", unit: "time to answer", lines: latencies(READ), show: latency, log: true },
  { title: "Writes", unit: "time to answer", lines: latencies(WRITE), show: latency, log: true },
  { title: "Disk", unit: "time to make the log durable", lines: latencies(SYNC), show: latency, log: true },
];

let pointed = null;  // which interval the pointer or the arrow keys are at, counted from the newest

const TICK = new Intl.NumberFormat("en", { maximumFractionDigits: 3 });

// The labels of an axis, all in one unit: ms for times, otherwise the one that suits the largest.
function labels(ticks, log) {
  const max = ticks.at(-1);
  const [factor, unit] = log ? [1e3, " ms"] : max >= 1e6 ? [1e6, "M"] : max >= 1e4 ? [1e3, "k"] : [1, ""];
  return ticks.map((tick) => (tick ? `${TICK.format(tick / factor)}${unit}` : "0"));
}

// The values at the axis: powers of ten for times, otherwise up to five round numbers.
function axis(values, log) {
  const max = Math.max(...values, 0);
  if (log) {
    const first = Math.floor(Math.log10(Math.min(...values.filter((value) => value > 0))));
    const last = Math.max(Math.ceil(Math.log10(Math.max(max, 10000))), first + 1);
    return Array.from({ length: last - first + 1 }, (_, n) => 10 ** (first + n));
  }
  const rough = Math.max(max, 4) / 4, power = 10 ** Math.floor(Math.log10(rough));
  const fits = (step) => step >= rough && Number.isInteger(step);
  const step = [1, 2, 2.5, 5, 10].map((it) => it * power).find(fits) ?? 10 * power;
  return Array.from({ length: Math.ceil(Math.max(max, 4) / step) + 1 }, (_, n) => n * step);
}

// Round times of day that fit below a chart.
function times(end, span, width) {
  const fits = (step) => span / step <= (width - LEFT) / 60;
  const step = [1, 2, 5, 10, 15, 20, 30].map((minutes) => minutes * 60000).find(fits) ?? 3600000;
  const found = [];
  for (let at = Math.floor((end - span * 0.03) / step) * step; at > end - span; at -= step) found.push(at);
  return found;
}

// The indices of neighbouring points that have something to show.
function runs(points, there) {
  const found = [];
  points.forEach((point, n) => {
    if (!there(point)) return;
    if (n && there(points[n - 1])) found.at(-1).push(n);
    else found.push([n]);
  });
  return found;
}

// Draw one of CHARTS. Its points are `interval` ms apart, and the last one is at the time `end`.
function chart(kind, { points, interval, end, pointed = null }, width, height) {
  const columns = kind.lines.map(([column]) => column);
  if (kind.log && !points.some((point) => point[columns[1]])) {
    return make("p.none", { style: `height: ${height}px` }, "none in this time");
  }
  const ticks = axis(columns.flatMap((column) => points.map((point) => point[column])), kind.log);
  const scale = kind.log ? (value) => Math.log10(Math.max(value, ticks[0])) : (value) => value;
  const low = scale(ticks[0]), high = scale(ticks.at(-1));
  const span = Math.max(points.length, MIN_POINTS) - 1;
  const ago = (intervals) => width - RIGHT - (intervals / span) * (width - LEFT - RIGHT);
  const x = (n) => ago(points.length - 1 - n);
  const y = (value) => TOP + (1 - (scale(value) - low) / (high - low)) * (height - TOP - BOTTOM);
  const texts = labels(ticks, kind.log);
  const parts = ticks.map((tick, n) => [
    make("line.grid", { x1: LEFT, x2: width - RIGHT, y1: y(tick), y2: y(tick) }),
    make("text", { x: LEFT - 6, y: y(tick) + 4, "text-anchor": "end" }, texts[n]),
  ]);
  for (const at of times(end, span * interval, width)) {
    const position = { x: ago((end - at) / interval), y: height - 4, "text-anchor": "middle" };
    parts.push(make("text", position, MINUTE.format(at)));
  }
  const step = Math.max(ago(0) - ago(1), 2);
  points.forEach((point, n) => {
    const left = Math.max(x(n) - step / 2, LEFT), right = Math.min(x(n) + step / 2, width - RIGHT);
    const box = { x: left, width: right - left, y: TOP, height: height - TOP - BOTTOM };
    if (point[UNSERVED]) parts.push(make("rect.unserved", box));
  });
  const [faint, main = faint] = columns.map((column) =>
    runs(points, (point) => point[SEEN] && (!kind.log || point[column] > 0))
      .map((run) => run.map((n) => `${x(n).toFixed(1)},${y(points[n][column]).toFixed(1)}`)));
  const between = faint.map((run, n) => (main[n]?.length === run.length
    ? `M${run.join("L")}L${[...main[n]].reverse().join("L")}Z` : ""));
  const line = (lines) => lines.map((run) => `M${run.join("L")}${run.length > 1 ? "" : "h-8"}`).join("");
  parts.push(make("path.between", { d: between.join("") }));
  parts.push(make("path.faint", { d: line(faint) }), make("path", { d: line(main) }));
  if (pointed !== null) {
    parts.push(make("line.pointer", { x1: ago(pointed), x2: ago(pointed), y1: TOP, y2: height - BOTTOM }));
  }
  return make("svg", { viewBox: `0 0 ${width} ${height}`, height, "aria-hidden": "true" }, parts);
}

// A chart with its caption, which has the values of the newest point or of the one that is pointed
// at.
function panel(kind, found, width, height) {
  const { points, interval, end } = found;
  const when = (n) => clock(end - (points.length - 1 - n) * interval);
  const at = points.length - 1 - (pointed ?? 0);
  const value = (column) => (points[at][SEEN] ? kind.show(points[at][column]) : "–");
  const shown = kind.lines.map(([column, name]) => [value(column), name]);
  const worst = kind.log ? kind.lines[1][0] : PEAK;
  const top = points.reduce((best, point, n) => (point[worst] > points[best][worst] ? n : best), 0);
  const words = `${kind.title}, ${kind.unit}: ${shown.map(([text, name]) => `${name} ${text}`).join(", ")}.`
    + ` Highest: ${kind.show(points[top][worst])} at ${when(top)}.`;
  const [faint, main] = shown.map(([text, name]) => [make("b", text), ` ${name}`]);
  const idle = kind.log && points[at][SEEN] && !points[at][worst];
  return make("figure", { tabindex: 0, role: "img", "aria-label": words },
    make("figcaption",
      make("h3", kind.title, make("small", pointed === null ? ` ${kind.unit}` : ` at ${when(at)}`)),
      idle ? make("p.soft", pointed === null ? "none just now" : "none")
        : make("p", make("span", main), make("span.faint", faint))),
    chart(kind, { ...found, pointed }, width, height));
}
