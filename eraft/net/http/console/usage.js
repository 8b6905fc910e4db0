// The console's tables of the largest collections, the databases and the disks.

const MANY_KEYS = 5, FILLS_S = 4 * 3600;
const TYPES = { list: "list", zset: "sorted set", stream: "stream" };

const keyName = (it) => (it.name === null ? make("span.soft", "a key that you may not read") : make("span.key", it.name || '""'));
const bytes = (value) => (value < 2 ** 20 ? `${Math.ceil(value / 1024)} KiB` : size(value));

function trend(change) {
  if (!change) return make("span.soft", "steady");
  return `${change > 0 ? "▲" : "▼"} ${count(Math.abs(change))}/min`;
}

function numbers(titles, rows) {
  return make("table.numbers", make("thead", make("tr", titles.map(heading))), make("tbody", rows));
}

function collections(found) {
  const first = found.queues.filter((it) => !it.has_jobs), rest = first.splice(MANY_KEYS);
  if (!first.length) return [];
  const kind = (it) => [isStandalone(found) && `db${it.database}`, TYPES[it.type]].filter(Boolean).join(", ");
  const row = (it) => make("tr", make("th", { scope: "row" }, keyName(it), " ", make("small", kind(it))),
    make("td", count(it.length)), make("td", trend(it.per_minute)));
  const table = (those) => numbers(["Key", "Length", "Trend"], those.map(row));
  return [
    make("h2", "Largest other collections"),
    table(first),
    ...(rest.length ? [make("details", make("summary", `${rest.length} more`), table(rest))] : []),
  ];
}

function limitOf({ limit }) {
  if (!limit) return [];
  const kind = limit.policy === "noeviction" ? "quota" : "cache";
  const state = limit.refuses ? [" ", make("small.gone", "full")] : [];
  return [" ", make("small", `${kind} of ${bytes(limit.declared_bytes)}, ${limit.policy}`), ...state];
}

function databases(found) {
  if (!isStandalone(found) || !found.databases.length) return [];
  const row = (it) => make("tr", make("th", { scope: "row" }, `db${it.database}`, ...limitOf(it)), make("td", count(it.keys ?? 0)),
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
