// The console's main script. It fetches /cluster.json from its node every two seconds, and shows it.
// node/monitoring/overview.py makes that document, which the functions here call `found`.

// The pause between requests while the tab is shown or hidden, and the timeout of a request.
const SHOWN_MS = 2000, HIDDEN_MS = 20000, ANSWER_MS = 5000;
// Lists with more items than these are folded or cut.
const MANY = 16, MANY_MOVES = 6, MANY_EVENTS = 8, MANY_LINKS = 8;
const METASERVER = 0;  // its gid
const $ = (id) => document.getElementById(id);
let last = null;  // what the node has answered last
let answered = 0;  // when, by the clock of this page
let timer = 0;

function section(id, children) {
  $(id).hidden = !children.length;
  fill($(id), children);
}
const where = (node) => (node.machine ? `node ${node.id} on ${node.machine}` : `node ${node.id}`);
const isDown = (node) => !node.up;
const isOutage = (it) => it.level === "unserved" || it.level === "read-only";
const isData = (group) => group.gid !== METASERVER;
const isStandalone = (found) => found.mode === "standalone";
const ownNode = (found) => found.nodes.find((it) => it.id === found.node);
const commas = (items) => items.flatMap((it, n) => (n ? [", ", it] : [it]));
// What a problem or a move is about, in the words of the cluster's mode.
const parts = (it, runs, found) => (isStandalone(found) && it.databases.length
  ? `database${it.databases.length > 1 ? "s" : ""} ${it.databases.join(", ")}` : buckets(runs));
const nodeNames = (items) => [items.length > 1 ? "nodes " : "node ", make("span.ids", commas(items))];

// Links

// A node with a certificate may take plain HTTP too. If this page came that way from such a node,
// the browser may not know the cluster's CA, so the link stays plain.
function link(node, found, text, part = "") {
  const scheme = !node.encrypts ? "http:" : ownNode(found)?.encrypts ? location.protocol : "https:";
  return make("a", { href: `${scheme}//${node.http}/${part}` }, text);
}

// Links to the consoles of the other nodes. If none of them answers, this node may be the one that
// is cut off, so all are worth a try.
function elsewhere(found) {
  const others = found.nodes.filter((it) => it.http && it.id !== found.node);
  const up = others.filter((it) => it.up);
  return commas((up.length ? up : others).slice(0, MANY_LINKS).map((it) => link(it, found, where(it))));
}

// Problems

function nextStep(it, found) {
  const links = it.elsewhere ? elsewhere(found) : [];
  if (links.length) return [it.todo.replace(/\.$/, ": "), links];
  return [prose(it.todo), it.command && [": ", make("code", it.command)]];
}

function problem(it, found) {
  const now = found.time_ms;
  const about = it.buckets.length ? `${parts(it, it.buckets, found).replace(/^./, (first) => first.toUpperCase())}. ` : "";
  const since = [it.since_start ? "since before " : "since ", time(it.since_ms, now)];
  // A problem whose start is not known, such as a forecast, always begins now.
  const age = now > it.since_ms && make("span.soft", since, `, ${duration(now - it.since_ms)}`);
  return make("article", { class: it.level },
    make("h3", prose(it.what), " ", age),
    (about || it.why) && make("p", about, prose(it.why)),
    it.todo && make("p", make("b", "Next: "), nextStep(it, found)));
}

function status(found) {
  const { node, headline, problems, events, time_ms: now } = found;
  $("status").className = !headline ? "note" : problems[0]?.level ?? "good";
  fill($("headline"), [headline || `Node ${node} has just started, and looks for the others`]);
  const since = events.find(isOutage)?.until_ms ?? found.watches_since_ms;
  const quiet = headline && found.opened && !problems.some(isOutage);
  fill($("summary"), [
    found.summary + (quiet ? `, no outage seen for ${duration(now - since)}` : ""),
    ...(found.archive ? [", archived up to ", time(found.archive.archived_ms, now)] : []),
  ]);
  fill($("problems"), problems.map((it) => problem(it, found)));
}

// Moves

function move(it, found) {
  const how = [it.phase, it.rows && `${count(it.rows)} keys`, it.bytes >= 2 ** 20 && size(it.bytes), it.waits];
  return make("li", `${parts(it, [it.buckets], found)}: group ${it.from} → ${it.to} `,
    make("span.soft", how.filter(Boolean).join(", ")));
}

function moving(found) {
  const { total, left, moves, since_ms: since } = found.progress;
  if (!left) return [];
  const done = total - left, passed = found.time_ms - since;
  const rest = done > total / 50 ? `, about ${duration((passed / done) * left)} to go` : "";
  const what = isStandalone(found) ? "databases" : "buckets";
  return [
    make("h2", `Moving ${what}`),
    make("progress", { max: total, value: done, "aria-label": `${what} that have moved` }),
    make("p", `${count(done)} of ${count(total)} have moved in ${duration(passed)}${rest}`),
    make("ul", moves.slice(0, MANY_MOVES).map((it) => move(it, found)),
      moves.length > MANY_MOVES && make("li.soft", `and ${moves.length - MANY_MOVES} more at the same time`)),
  ];
}

// Load

const RANGES = { "10 min": 60, "1 hour": 361 };  // intervals
let range = "1 hour";

function load(found) {
  const space = $("charts").clientWidth, columns = space >= 1250 ? 4 : space >= 600 ? 2 : 1;
  const width = Math.floor((space - (columns - 1) * 32) / columns);
  const height = columns > 1 ? Math.max(150, width / 2.6) : 130;
  const points = found.points.slice(-RANGES[range]);
  const data = { points, interval: found.moment_s * 1000, end: found.time_ms };
  fill($("ranges"), Object.keys(RANGES).map((it) =>
    make("button", { type: "button", "aria-pressed": String(it === range) }, it)));
  $("outages").hidden = !points.some((it) => it[UNSERVED]);
  $("charts").style.gridTemplateColumns = `repeat(${columns}, 1fr)`;
  fill($("charts"), CHARTS.map((kind) => panel(kind, data, width, height)));
}

// Show the values of an interval, null for the newest ones.
function lookAt(intervals) {
  if (!last) return;
  const max = Math.min(last.points.length, RANGES[range]) - 1;
  pointed = intervals === null ? null : Math.min(Math.max(intervals, 0), max);
  load(last);
}

function point(event) {
  const box = event.target.closest("svg")?.getBoundingClientRect();
  if (!box || !last) return;
  const span = Math.max(Math.min(last.points.length, RANGES[range]), MIN_POINTS) - 1;
  lookAt(Math.round(((box.right - RIGHT - event.clientX) / (box.width - LEFT - RIGHT)) * span));
}

// Nodes

const TITLES = ["Leads", "Commands/s", "Reads p99", "Writes p99", "Log sync", "Core", "CPU", "Memory", "Free disk"];
const PORTS = { client: "Clients", client_tls: "Clients, TLS", peer: "Peers", admin: "Admin", http: "HTTP" };
const RECENT_S = 600;  // for so long after its start, a node's row says when that was

const heading = (title) => make("th", { scope: "col", role: "columnheader" }, title);
const cell = (title, content) => make("td", { role: "cell", "data-title": title }, content);

// A narrow window lays this table out as cards. The roles tell screen readers that it is a table.
const cards = (titles, bodies) => make("table.cards", { role: "table" },
  make("thead", { role: "rowgroup" }, make("tr", { role: "row" }, titles.map(heading))),
  bodies.map((rows) => make("tbody", { role: "rowgroup" }, rows)));

// The groups that a node leads. As everywhere on the page, the metaserver is not counted among them.
function leads(node, found) {
  const led = found.groups.filter((it) => it.leader === node.id), data = led.filter(isData).length;
  const groups = data && `${data} group${data > 1 ? "s" : ""}`;
  return [groups, led.length > data && "metaserver"].filter(Boolean).join(", ") || "–";
}

function statistics(node, found) {
  // The event loop can use only one core, so its busy time shows the headroom. The CPU time
  // covers all threads.
  const core = Math.min(node.busy_percent, 100);
  const bar = core >= 10 && make("i.busy", { style: `width: ${core / 40}rem` });
  return [
    leads(node, found), count(node.commands_per_s),
    latency(node.read_p99_us), latency(node.write_p99_us), latency(node.sync_us),
    node.busy_percent === null ? "–" : [bar, `${core}%`],
    node.cpu_percent === null ? "–" : `${node.cpu_percent}%`,
    size(node.memory_bytes), size(node.free_bytes),
  ];
}

// The release of a node. The version of its formats is added if the release is unknown, or if the
// nodes differ in that version.
function version(node, found) {
  const formats = !node.version || found.nodes.some((it) => it.protocol !== node.protocol);
  return [node.version, formats && `formats ${node.protocol}`].filter(Boolean).join(", ");
}

// What is left to do of an upgrade. It is no alarm: every upgrade passes through these states.
function upgrade({ nodes, protocol, opened }) {
  const several = (field) => new Set(nodes.map((it) => it[field]).filter(Boolean)).size > 1;
  const mixed = several("version") || several("protocol");
  if (!mixed && !(opened && nodes.some((it) => it.protocol > protocol))) return null;
  const state = mixed ? "The nodes run different versions" : "All nodes know newer formats";
  return make("p.note", `${state}, and the cluster uses formats ${protocol}: `, make("code", "eraft upgrade status"));
}

function nodeName(node, found) {
  const state = !node.up ? "down" : node.troubled ? "troubled" : "up";
  const name = `Node ${node.id}`;
  const recent = node.up && node.uptime_s !== null && node.uptime_s < RECENT_S;
  return make("th.node", { scope: "row", role: "rowheader" },
    make("span", make("i", { class: state, role: "img", "aria-label": state }),
      node.http && node.id !== found.node ? link(node, found, name) : name),
    recent && [" ", make("small", `started ${clock(found.time_ms - node.uptime_s * 1000)}`)]);
}

function silence(node, found) {
  if (!node.heard_ms) return `down: no answer since node ${found.node} started`;
  return ["down: no answer since ", time(node.heard_ms, found.time_ms), `, ${duration(found.time_ms - node.heard_ms)}`];
}

function row(node, found, machine) {
  return make("tr", { role: "row", class: node.up ? null : "down" }, machine, nodeName(node, found),
    make("td.address", { role: "cell", "data-title": "Address" }, node.client || node.client_tls),
    make("td.version", { role: "cell", "data-title": "Version" }, version(node, found)),
    node.up ? statistics(node, found).map((it, n) => cell(TITLES[n], it))
      : make("td.silence", { colspan: TITLES.length, role: "cell" }, silence(node, found)));
}

// The nodes by zone and machine. Among many, the machines with a node that is down come first.
function byMachine(nodes) {
  const machines = new Map();
  for (const node of nodes) {
    const key = `${node.zone} ${node.machine}`;
    machines.set(key, [...machines.get(key) ?? [], node]);
  }
  const order = ([a, first], [b, second]) =>
    (nodes.length > MANY && second.some(isDown) - first.some(isDown)) || a.localeCompare(b, "en", { numeric: true });
  return [...machines].sort(order).map(([, those]) => those);
}

function addresses(nodes) {
  const ports = Object.keys(PORTS).filter((port) => nodes.some((it) => it[port]));
  const row = (node) => make("tr", { role: "row" },
    make("th", { scope: "row", role: "rowheader" }, `Node ${node.id}`),
    ports.map((port) => make("td.address", { role: "cell", "data-title": PORTS[port] }, node[port] || "–")));
  return make("details", { id: "addresses" }, make("summary", "All addresses"),
    cards(["Node", ...ports.map((port) => PORTS[port])], nodes.map(row)));
}

function nodes(found) {
  const any = (field) => found.nodes.some((it) => it[field]);
  const title = any("machine") ? "Machine" : any("zone") && "Zone";
  const body = (those) => {
    const [{ machine, zone }] = those;
    const name = title && make("th.machine", { scope: "rowgroup", role: "rowheader", rowspan: those.length },
      machine || zone && `zone ${zone}` || "–", machine && zone && [" ", make("small", `zone ${zone}`)]);
    return those.map((it, n) => row(it, found, !n && name));
  };
  const titles = [title, "Node", "Address", "Version", ...TITLES].filter(Boolean);
  return [
    make("h2", "Nodes"),
    make("div", upgrade(found)),
    cards(titles, byMachine(found.nodes).map(body)),
    addresses(found.nodes),
  ];
}

// Groups

const REMARKS = { quarantined: "quarantined", joining: "joins", leaving: "leaves" };

function groups(found) {
  const all = found.groups.filter(isData), total = all.reduce((sum, it) => sum + it.buckets, 0);
  const down = new Set(found.nodes.filter(isDown).map((it) => it.id));
  const owned = (group) => (isStandalone(found) ? group.databases.join(", ") : share(group.buckets / total));
  const row = (group) => {
    const named = (id) => {
      const state = Object.keys(REMARKS).find((it) => group[it].includes(id));
      return state ? `${id} (${REMARKS[state]})` : `${id}`;
    };
    const isOut = (id) => down.has(id) || group.quarantined.includes(id);
    const ids = [...group.nodes].sort((a, b) => a - b);
    const list = (those) => (those.length ? nodeNames(those.map(named)) : "–");
    const out = ids.filter(isOut);
    return make("tr",
      make("th", { scope: "row" }, isData(group) ? `${group.gid}` : "Metaserver"),
      make("td", isData(group) && total && owned(group) || "–"),
      group.leader ? make("td", `node ${group.leader}`) : make("td.gone", "none"),
      make("td", list(ids.filter((id) => !isOut(id)))),
      make("td", { class: out.length ? "gone" : "soft" }, list(out)));
  };
  const list = make("table",
    make("thead", make("tr", ["Group", isStandalone(found) ? "Databases" : "Buckets", "Leader", "Up", "Down"].map(heading))),
    make("tbody", found.groups.map(row)));
  const summary = make("summary", `All ${all.length} groups, and the metaserver`);
  return [make("h2", "Groups"), all.length > MANY ? make("details", summary, list) : list];
}

// Past events

function events(found) {
  const now = found.time_ms;
  const ended = found.events.map((it) => ({
    at: it.since_ms,
    text: it.past,
    remark: make("span.soft", `for ${it.cut_short || it.since_start ? "at least " : ""}${duration(it.until_ms - it.since_ms)}`),
  }));
  const absent = found.nodes.filter((it) => isDown(it) && it.heard_ms).map((it) => ({
    at: it.heard_ms,
    text: `N${where(it).slice(1)} stopped answering`,
    remark: make("span.gone", "and is not back"),
  }));
  const changes = found.history  // without single moves, of which there are hundreds
    .map((it) => ({ at: it.time_ms, text: it.changes.filter((line) => !/^move \d/.test(line)).join("; ") }))
    .filter((it) => it.text)
    .map(({ at, text }) => ({ at, text: text.replace(/\bgroup 0\b/g, "metaserver").replace(/^./, (it) => it.toUpperCase()) }));
  const lines = [...absent, ...ended, ...changes].sort((a, b) => b.at - a.at).map((it) =>
    make("li", time(it.at, now), make("span", it.text, " ", it.remark)));
  if (!lines.length) return [];
  const rest = lines.splice(MANY_EVENTS);
  const earlier = make("details", make("summary", `${rest.length} earlier`), make("ol", rest));
  return [make("h2", "What has happened"), make("ol", lines), ...(rest.length ? [earlier] : [])];
}

// The whole page

function show(found) {
  const name = found.cluster.split(":")[0], bad = found.problems.length;
  document.title = `${bad ? `(${bad}) ` : ""}${name} – eraft`;
  if (document.hidden) return;
  fill($("cluster"), [name]);
  fill($("seen"), [`as ${where(ownNode(found) ?? { id: found.node })} sees it, `, time(found.time_ms, found.time_ms)]);
  status(found);
  section("moving", moving(found));
  section("queues", queues(found));
  showBacklog();
  section("collections", collections(found));
  section("databases", databases(found));
  load(found);
  section("nodes", nodes(found));
  section("groups", groups(found));
  section("disks", disks(found));
  section("events", events(found));
}

// Show that the node gives no document, and keep the last one on the page.
function lose(why) {
  document.body.classList.add("lost");
  document.title = "(?) eraft";
  const others = last ? elsewhere(last) : [];
  fill($("lost"), [
    make("strong", last ? `Node ${last.node}, which serves this page, ${why}.` : `This node ${why}.`),
    last ? ` Below is how it was ${duration(performance.now() - answered)} ago. ` : " ",
    ...(others.length ? ["Look at ", ...others, "."] : []),
  ]);
  $("lost").hidden = false;
}

async function ask() {
  clearTimeout(timer);
  try {
    // The page's address may contain a login, which fetch would refuse. So use only its origin.
    const address = `${location.origin}/cluster.json`;
    const answer = await fetch(address, { cache: "no-store", signal: AbortSignal.timeout(ANSWER_MS) });
    if (answer.status === 401) {
      lose("wants a login: load the page again");
    } else if (!answer.ok) {
      lose(`answers with status ${answer.status}`);
    } else {
      last = await answer.json();
      answered = performance.now();
      document.body.classList.remove("lost");
      $("lost").hidden = true;
      show(last);
    }
  } catch (error) {
    lose("does not answer");
    console.error(error);
  }
  timer = setTimeout(ask, document.hidden ? HIDDEN_MS : SHOWN_MS);
}

document.addEventListener("visibilitychange", () => document.hidden || ask());
window.addEventListener("resize", () => last && show(last));
$("ranges").addEventListener("click", (event) => {
  if (event.target.tagName !== "BUTTON") return;
  range = event.target.textContent;
  pointed = null;
  show(last);
});
$("charts").addEventListener("pointermove", point);
$("charts").addEventListener("pointerleave", () => lookAt(null));
$("charts").addEventListener("focusout", () => lookAt(null));
$("charts").addEventListener("keydown", (event) => {
  const step = { ArrowLeft: 1, ArrowRight: -1 }[event.key];
  if (!step) return;
  event.preventDefault();
  lookAt((pointed ?? 0) + step);
});
window.addEventListener("hashchange", followAddress);
$("look-state").addEventListener("change", () => beginLook(look.queue));
$("look-more").addEventListener("click", () => readJobs(look));
$("look-form").addEventListener("submit", (event) => {
  event.preventDefault();
  beginLook(look.queue);
});
followAddress();
ask();
