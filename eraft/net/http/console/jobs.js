// The console's table of job queues, and its view of the jobs in one queue. Names and payloads come
// from users, so they are always inserted as text, never as HTML.

const MANY_QUEUES = 12, SEARCH_STEPS = 100;
const QUEUE_TITLES = ["Backlog", "Waiting", "Oldest", "In progress", "Scheduled", "Failed", "Workers", "In/min", "Out/min"];
const STATES = { waiting: "Waiting", active: "In progress", scheduled: "Scheduled", failed: "Failed", dead: "Dead" };
const LIBRARIES = { celery: "Celery", rq: "RQ", sidekiq: "Sidekiq", bullmq: "BullMQ", bull: "Bull", laravel: "Laravel", asynq: "Asynq", stream: "consumer group", unknown: "" };
const TIMES = { created_ms: "created", enqueued_ms: "enqueued", started_ms: "started", ended_ms: "ended", due_ms: "due" };
let look = null;  // the queue that is open, with the jobs that were read

const known = (value) => (value === null ? make("span.soft", { title: "unknown" }, "–") : count(value));
const fragment = (it, more) => `#${new URLSearchParams({ database: it.database, library: it.library, queue: it.name, ...more })}`;
const kindOf = (it, found) => [isStandalone(found) && `db${it.database}`, LIBRARIES[it.library] ?? it.library].filter(Boolean).join(", ");

// In cluster mode only the leader reads a queue's keys, so its console opens the queue.
function queueLink(it, found, content, more = {}) {
  const leader = found.nodes.find((node) => node.id === it.node_id);
  if (isStandalone(found) || it.node_id === found.node) return make("a", { href: fragment(it, more) }, content);
  return leader?.http ? link(leader, found, content, fragment(it, more)) : content;
}

function queueName(it, found) {
  if (it.name === null) return make("span.soft", "a queue that you may not read");
  return queueLink(it, found, it.shared ? `all queues${it.name === "*" ? "" : ` of ${it.name}`}` : make("span.key", it.name || '""'));
}

function deadJobs(it, found) {
  if (!it.dead) return null;
  const text = make("b.stuck", { title: it.dead_why }, `${count(it.dead)} dead`);
  return it.name === null ? text : queueLink(it, found, text, { state: "dead" });
}

function remark(it) {
  if (it.stuck_s !== null && it.abandoned) return make("b.stuck", `${count(it.abandoned)} abandoned for ${duration(it.abandoned_s * 1000)}`);
  if (it.stuck_s !== null) return make("b.stuck", `no worker for ${duration(it.stuck_s * 1000)}`);
  return it.old ? make("b.stuck", "old jobs") : it.paused && make("small", "paused");
}

function queueRow(it, found) {
  const oldest = it.waiting || it.oldest_s ? `${it.oldest_predates_history ? "≥ " : ""}${duration(it.oldest_s * 1000)}` : make("span.soft", "–");
  const workers = it.workers === null && it.idle_workers ? `${count(it.idle_workers)} idle` : known(it.workers);
  const cells = [smallBacklog(it), known(it.waiting), it.old ? make("b.stuck", oldest) : oldest, ...[it.active, it.scheduled, it.failed].map(known),
    workers, known(it.in_per_minute), known(it.out_per_minute)];
  return make("tr", { role: "row" },
    make("th", { scope: "row", role: "rowheader" }, queueName(it, found), " ", make("small", kindOf(it, found)), " ", remark(it), " ", deadJobs(it, found)),
    cells.map((content, n) => cell(QUEUE_TITLES[n], content)));
}

function queues(found) {
  if (!found.job_queues.length && !found.omitted_queues) return [];
  const first = [...found.job_queues], rest = first.splice(MANY_QUEUES);
  const table = (those) => cards(["Queue", ...QUEUE_TITLES], those.map((it) => [queueRow(it, found)]));
  return [
    make("h2", "Queues", found.omitted_queues > 0 && [" ", make("small", `not watched: ${count(found.omitted_queues)} or more with jobs`)]),
    table(first),
    ...(rest.length ? [make("details", make("summary", `${rest.length} more`), table(rest))] : []),
  ];
}

// Looking into a queue

function whyDead(it) {
  const when = it.at_ms === null ? "" : ` on ${new Date(it.at_ms).toLocaleString()}`;
  return `Set aside${when}${it.returns === null ? "" : `, after ${count(it.returns)} returns`}: ${it.why}.`;
}

// The times and attempts of a job, as far as its library stores them.
function life(it) {
  const now = last?.time_ms ?? Date.now();
  const parts = [
    ...Object.entries(TIMES).map(([field, name]) => it[field] && [`${name} `, time(it[field], now)]),
    it.attempts > 0 && `${count(it.attempts)} ${it.attempts === 1 ? "attempt" : "attempts"}`,
    it.retries_left !== null && `${count(it.retries_left)} ${it.retries_left === 1 ? "retry" : "retries"} left`,
  ].filter(Boolean);
  return parts.length > 0 && make("p.soft", parts.map((part, n) => [n > 0 && " · ", part]));
}

function jobItem(it) {
  return make("li",
    make("p", make("b", it.name), " ", make("span.key", it.id), " ",
      make("small", { title: it.key }, STATES[it.state] ?? it.state, `, ${count(it.size_bytes)} ${it.size_bytes === 1 ? "byte" : "bytes"}`)),
    life(it),
    it.error && make("p.raised", it.error),
    it.why && make("p.soft", whyDead(it)),
    make("pre", it.text));
}

function progress() {
  if (look.error) return make("span.gone", look.error);
  if (!look.text) return look.isReading ? "Reading…" : `${count(look.jobs.size)} of ${count(Math.max(look.total, look.jobs.size))} jobs`
    + (look.omitsActive ? "; workers may have others, which they do not store" : "");
  const part = look.cursor === null ? "" : ` of ${count(Math.max(look.total, look.searched))}`;
  return `Found ${count(look.jobs.size)} in ${count(look.searched)}${part} jobs`
    + (look.isReading ? "…" : look.hasMoved ? "; the queue has changed meanwhile" : "")
    + (look.omitsActive ? "; jobs in progress cannot be searched" : "")
    + (look.omitsDead ? "; you may not read the keys of its dead jobs" : "")
    + (look.isPartial ? "; you may not read the keys that it shares with other queues" : "");
}

function showBacklog() {
  const isOpen = ({ database, library, name }) =>
    String(database) === look.queue.database && library === look.queue.library && name === look.queue.queue;
  const queue = look && last?.job_queues.find(isOpen);
  fill($("look-backlog"), queue ? largeBacklog(queue, last, $("look-backlog").clientWidth) : []);
}

function showJobs() {
  fill($("look-progress"), [progress()]);
  fill($("look-jobs"), [...look.jobs.values()].map(jobItem));
  $("look-more").hidden = look.isReading || look.cursor === null || Boolean(look.error);
}

// Read the next page of jobs. A search goes on until it finds a job, for at most SEARCH_STEPS pages.
async function readJobs(mine) {
  const before = mine.jobs.size;
  mine.isReading = true;
  try {
    for (let step = 0; step < SEARCH_STEPS && mine === look && mine.cursor !== null && mine.jobs.size === before; step++) {
      showJobs();
      const request = new URLSearchParams({ ...mine.queue, state: mine.state, text: mine.text, cursor: mine.cursor });
      const answer = await fetch(`${location.origin}/jobs.json?${request}`, { cache: "no-store" });
      const page = await answer.json();
      if (!answer.ok) throw new Error(page.error);
      // A push shifts the queue, so a search may read a job twice. The key removes such duplicates.
      page.jobs.forEach((it) => mine.jobs.set(mine.text && it.id ? JSON.stringify(it) : mine.jobs.size, it));
      mine.hasMoved ||= mine.searched > 0 && mine.total !== page.total;
      Object.assign(mine, { cursor: page.cursor, total: page.total, searched: mine.searched + page.searched });
      Object.assign(mine, { isPartial: page.is_partial, omitsActive: page.omits_active, omitsDead: page.omits_dead });
    }
  } catch (error) {
    mine.error = error.message;
  }
  mine.isReading = false;
  if (mine === look) showJobs();
}

// Each look is a new object, so that the reads of an earlier one notice that they are outdated.
function beginLook(queue) {
  const text = $("look-text").value, state = $("look-state").value;
  look = { queue, text, state, cursor: "", jobs: new Map(), searched: 0, total: 0 };
  readJobs(look);
}

// Open the queue that the page's address names.
function followAddress() {
  const queue = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  $("look").hidden = !queue.library;
  look = null;
  if (!queue.library) return;
  fill($("look-name"), [queue.queue ?? ""]);
  $("look-form").reset();
  if (Object.hasOwn(STATES, queue.state)) $("look-state").value = queue.state;
  beginLook(queue);
  showBacklog();
  $("look").scrollIntoView({ block: "nearest" });
}
