// What clients keep: queues and databases, and the disks that they fill.

const MANY_QUEUES = 8, FILLS_S = 4 * 3600;
const TYPES = { list: "list", zset: "sorted set", stream: "stream" };

const isStuck = (it) => it.stuck_s !== null;
const keyName = (it) => (it.name === null ? make("span.soft", "a key that you may not read") : make("span.key", it.name || '""'));
const stuckFor = (it) => isStuck(it) && [" ", make("b.stuck", `stuck for ${duration(it.stuck_s * 1000)}`)];
const bytes = (value) => (value < 2 ** 20 ? `${Math.ceil(value / 1024)} KiB` : size(value));

function trend(change) {
  if (!change) return make("span.soft", "steady");
  return `${change > 0 ? "▲" : "▼"} ${count(Math.abs(change))}/min`;
}

function numbers(titles, rows) {
  return make("table.numbers", make("thead", make("tr", titles.map(heading))), make("tbody", rows));
}

function queueRows(queue, found) {
  const kind = [isStandalone(found) && `db${queue.database}`, TYPES[queue.type]].filter(Boolean).join(", ");
  return [
    make("tr", { class: isStuck(queue) ? "stuck" : null },
      make("th", { scope: "row" }, keyName(queue), " ", make("small", kind), stuckFor(queue)),
      make("td", count(queue.length)), make("td", trend(queue.per_minute)), make("td", count(queue.workers))),
    queue.groups.map((it) => make("tr.group",
      make("th", { scope: "row" }, make("small", "group "), it.name !== null && keyName(it), stuckFor(it)),
      make("td", count(it.lag), make("small", " lag")), make("td", count(it.pending), make("small", " pending")),
      make("td", count(it.workers)))),
  ];
}

function queues(found) {
  if (!found.queues.length) return [];
  const order = (a, b) => isStuck(b) - isStuck(a) || (b.workers > 0) - (a.workers > 0) || b.length - a.length;
  const first = [...found.queues].sort(order), rest = first.splice(MANY_QUEUES);
  const table = (those) => numbers(["Queue", "Length", "Trend", "Workers waiting"], those.map((it) => queueRows(it, found)));
  return [
    make("h2", "Queues", found.more_queues && [" ", make("small", "the stuck and the longest ones")]),
    table(first),
    ...(rest.length ? [make("details", make("summary", `${rest.length} more`), table(rest))] : []),
  ];
}

function databases(found) {
  if (!isStandalone(found) || !found.databases.length) return [];
  const row = (it) => make("tr", make("th", { scope: "row" }, `db${it.database}`), make("td", count(it.keys ?? 0)),
    make("td", it.size_bytes === null ? "–" : `≈ ${bytes(it.size_bytes)}`), make("td", count(it.clients)));
  return [make("h2", "Databases"), numbers(["Database", "Keys", "Size", "Clients"], found.databases.map(row))];
}

function disks(found) {
  const row = (it) => make("tr", make("th", { scope: "row" }, `Node ${it.node_id}`),
    make("td", size(it.log_bytes)), make("td", size(it.data_bytes)),
    it.full_in_s === null ? make("td.soft", "–")
      : make("td", { class: it.full_in_s < FILLS_S ? "gone" : null }, duration(it.full_in_s * 1000)));
  const list = numbers(["Node", "Log", "Data", "Full in"], found.disks.map(row));
  const summary = make("summary", `All ${found.disks.length} disks`);
  return [make("h2", "Disks"), found.disks.length > MANY ? make("details", summary, list) : list];
}
