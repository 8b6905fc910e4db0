// The controller of the lessons' page: it loads a run, moves through its time, and handles clicks.
//
// A run is the trace of one lesson: its frames, events and messages. The URL holds the page's state:
// the lesson, the seed, each click with its time, and the moment that is shown. The page knows no
// rule of Raft: after each click, the server plays the whole run again. An exported page has one
// recorded run instead, and takes no clicks.

const $ = (id) => document.getElementById(id);
const CALM = matchMedia("(prefers-reduced-motion: reduce)");
const NARROW = matchMedia("(max-width: 900px)");
const TIMEOUTS_PER_S = 0.25; // election timeouts of the scene, for each second that people watch
const MORE_MS = 1000;
const ROUND_TRIP_MS = 70; // at the usual delay

// `now` is the moment, and `told` the last event that was told: several can happen at one moment.
// `going` says why time passes: "play", "next", or "click" while the effects of a click are shown.
let run, now = 0, told = -1, going = "", resting = 0, lastFrame = 0, seen = -1, shown = "", logsWidth = 0, pressed;
// `chosen` is the message whose fields are shown, and `acting` the clicks that the server has yet to play.
let chosen = 0, opener, clickedAt = 0, acting = Promise.resolve(), animation;

const query = () => new URLSearchParams(location.search);
const eventAt = (time) => run.events.findLastIndex((it) => it.t <= time);
const frameAt = (time) => run.frames.findLast((it) => it.t <= time) ?? run.frames[0];
const following = () => run.events[told + 1];
const nameOfRun = () => ["lesson", "seed", "do"].map((it) => query().get(it)).join();
const isOwn = () => !RECORDED && Boolean(query().get("do"));

async function fetchRun(until) {
  const asked = query();
  if (until) asked.set("until", until);
  const reply = await fetch(`/run?${asked}`).catch(() => null);
  if (reply?.ok) return reply.json();
  halt();
  $("note").hidden = false;
  $("note").textContent = reply ? await reply.text() : "There is no answer. Look at the terminal in which eraft learn was started.";
  if (!run) $("note").append(make("a", { href: "?" }, "Open the first lesson"));
  $("note").scrollIntoView({ block: "nearest" });
  return null;
}

async function load(until) {
  const asked = nameOfRun(), found = RECORDED ? { ...RECORDED } : await fetchRun(until);
  if (!found || asked !== nameOfRun()) return false; // answers can overtake each other
  run = found;
  document.querySelector("main").hidden = false;
  let all = {};
  run.frames = run.frames.map((changed) => (all = { ...all, ...changed }));
  noteLatest(run.frames);
  run.hasLearners = run.frames.some((frame) => numbersTo(run.size).some((id) => isLearner(id, frame[id])));
  $("buckets").hidden = !all.groups;
  $("at").max = run.until;
  $("marks").replaceChildren(...run.events.map((it) => make("i", { style: `left: calc(8px + (100% - 16px) * ${it.t / run.until})` })));
  $("events").replaceChildren(...run.events.map((it, n) => make("li", make("button", { "data-event": n }, it.text))));
  shown = "";
  showLesson(run, isOwn());
  return true;
}

// Load and show what the URL says: at the start, after a click, and after Back or Forward.
async function open() {
  halt();
  seen = -1;
  chosen = 0;
  if (!(await load())) return false;
  const moment = Math.max(0, Number(query().get("t")) || 0);
  if (moment > run.until) await load(Math.ceil(moment));
  now = Math.min(moment, run.until);
  told = eventAt(now);
  draw();
  return true;
}

function draw() {
  const frame = frameAt(now), size = run.size;
  $("at").value = now;
  $("at").setAttribute("aria-valuetext", `${Math.round(now)} ms`);
  const key = `${frame.t} ${told} ${going}`;
  if (key !== shown || ($("network").open && !going)) {
    shown = key;
    fill($("acts"), numbersTo(size).map((id) => actsOf(id, frame[id], frame, size)));
    showLogs(frame);
    showTiming(frame);
    fill($("requests"), requestsOf(frame));
    fill($("compactions"), compactionsOf(run, frame));
    if (frame.groups) fill($("buckets"), bucketsOf(frame));
    const [links, letters] = networkOf(run, frame, now);
    fill($("links"), links);
    fill($("letters"), going ? [make("span.soft", "Pause to see the messages on their way.")] : letters);
    tell();
  }
  showFields();
  drawRing($("ring"), run, frame, now, chosen); // last, because it gets the height that the logs leave
}

// The fields stay only as long as their message is on its way.
function showFields() {
  const letter = chosen && run.messages.find((it) => it.id === chosen && progress(it, now, run.until) !== null);
  if (!letter && $("fields").contains(document.activeElement)) $("play").focus({ preventScroll: true });
  $("fields").hidden = !letter;
  if (letter) fill($("fields"), fieldsOf(letter, run, frameAt(now), now));
  else chosen = 0;
}

// Pause, and show the fields of a message. 0 closes them.
function inspect(id) {
  if (!chosen) opener = document.activeElement;
  chosen = id;
  go(now, Math.min(told, eventAt(now)));
  (id ? $("fields") : opener)?.focus({ preventScroll: true });
}

// Long logs get smaller letters. If they are still too long for the window, they show their ends.
function showLogs(frame) {
  fill($("table"), logsOf(frame, run.size, run.hasLearners));
  for (const fit of NARROW.matches ? [1] : [1, 0.9, 0.8]) {
    $("table").style.setProperty("--fit", fit);
    if ($("logs").scrollWidth <= $("logs").clientWidth) break;
  }
  if ($("logs").scrollWidth !== logsWidth) $("logs").scrollLeft = logsWidth = $("logs").scrollWidth;
}

function tell() {
  $("now").textContent = told < 0 ? "Press Next to begin." : run.events[told].text;
  $("next").textContent = !following() && !isOwn() && nextLesson() ? "Next lesson" : "Next";
  // In a narrow window, the picture is below the text.
  if (seen < 0 && told === 0 && NARROW.matches) $("ring").scrollIntoView();
  seen = Math.max(seen, told);
  [...$("events").children].forEach((item, n) => {
    item.hidden = n > seen; // so that people can guess first
    item.className = n > told ? "later" : "";
    item.firstChild.setAttribute("aria-current", n === told);
    if (n === told) $("events").scrollTop = item.offsetTop - 120;
  });
}

const nextLesson = () => run.lessons[run.lessons.findIndex(([name]) => name === run.lesson) + 1]?.[0];

// Changes to the address

function remember(changes, how = "replaceState") {
  const address = query();
  for (const [name, value] of Object.entries(changes)) value ? address.set(name, value) : address.delete(name);
  history[how](null, "", `?${address}`);
}

function go(time, event = eventAt(time)) {
  halt();
  now = Math.min(Math.max(0, time), run.until);
  told = event;
  remember({ t: Math.ceil(now) });
  draw();
}

// Clicks wait for each other, because each one continues the run of the one before.
function act(click) {
  acting = acting.finally(() => perform(click));
}

// Add a click at the present moment, drop all later clicks, and let time go on. If the click follows
// another one at once, a round trip passes first, so that quick hands do not cut a write short.
async function perform(click) {
  go(Math.ceil(going === "click" ? Math.max(now, clickedAt + ROUND_TRIP_MS) : now));
  const before = (query().get("do") ?? "").split(".").filter((it) => it && parseInt(it) <= now), known = told;
  if (before.length >= run.most_clicks) {
    $("now").textContent = `These are too many clicks: a link can have ${run.most_clicks}. Go back in time, or start over.`;
    return;
  }
  remember({ do: [...before, `${now}-${click}`].join("."), version: run.version, seed: query().get("seed") ?? "1" }, "pushState");
  if (!(await open())) return;
  clickedAt = now;
  told = Math.min(told, known + 1);
  await start("click");
  // Without motion, or with an event just ahead, the click's own sentence would vanish unread.
  if (CALM.matches || following()?.t - now < 20) resting = timeToRead(run.events[told]);
  draw();
}

async function again(changes) {
  remember({ do: "", t: "", version: "", ...changes }, "pushState");
  return open();
}

// Time

const timeToRead = (event) => 0.6 + (event?.text.length ?? 0) * 0.03;
const isPlaying = () => going === "play" || going === "click";

function halt() {
  going = "";
  cancelAnimationFrame(animation);
  $("play").textContent = "Play";
}

async function start(how) {
  if (now >= run.until && !(await load(run.until + MORE_MS))) return;
  if (now >= run.until) {
    $("now").textContent = RECORDED ? "This is the end of the recording." : "This is the end: no lesson lasts longer.";
    return;
  }
  halt();
  going = how;
  resting = 0;
  lastFrame = performance.now();
  if (isPlaying()) $("play").textContent = "Pause";
  animation = requestAnimationFrame(step);
}

function step(time) {
  const passed = (Math.min(100, Math.max(0, time - lastFrame)) / 1000) * $("speed").value, next = following();
  // After a click, time stops once nothing more is going to happen.
  const end = going === "click" && !next ? Math.min(run.until, Math.max(now, clickedAt + ROUND_TRIP_MS)) : run.until;
  lastFrame = time;
  if (resting > 0) resting -= passed;
  else {
    const isFar = going !== "play" && next && next.t - now > 50; // nothing to read meanwhile
    now = CALM.matches ? next?.t ?? end : now + passed * TIMEOUTS_PER_S * frameAt(now).timeout * (isFar ? 3 : 1);
    if (next && now >= next.t) {
      now = next.t;
      told += 1;
      resting = timeToRead(next);
      if (going === "next") return go(now, told);
    } else if (now >= end) return go(end);
    draw();
  }
  animation = requestAnimationFrame(step);
}

function next() {
  const event = following();
  if (!event && !isOwn() && nextLesson()) location.href = linkTo(nextLesson());
  else if (event && (CALM.matches || going === "next")) go(event.t, told + 1);
  else start("next");
}

function back() {
  const event = now > run.events[told]?.t ? told : told - 1;
  go(run.events[event]?.t ?? 0, Math.max(event, -1));
}

$("next").onclick = next;
$("back").onclick = back;
$("play").onclick = () => (isPlaying() ? go(now, told) : start("play"));
$("at").oninput = () => go(Number($("at").value));
$("lesson").onchange = () => { location.href = linkTo($("lesson").value); };
$("over").onclick = async () => {
  await again({});
  $("next").focus(); // this button is gone now
};
$("set-up").onclick = async () => {
  if (await again({ seed: "" })) go(run.exercise);
};
for (const name of Object.keys(TIMES_MS)) $(name).onchange = () => act(`${name}-${$(name).value}`);
$("chances").onclick = () => again({ seed: Number(query().get("seed") ?? 1) + 1 });
$("network").ontoggle = () => run && draw();
// While the picture moves, a message is no longer there when the button or the finger goes up.
$("ring").onpointerdown = ({ target }) => { pressed = { ...target.closest("[data-do], [data-look]")?.dataset, at: now }; };
$("ring").onclick = (event) => {
  event.stopPropagation();
  if (pressed.do) act(pressed.do);
  else if (pressed.look) {
    now = pressed.at;
    inspect(Number(pressed.look));
  }
};
addEventListener("click", ({ target }) => {
  const { do: click, event, look } = target.closest("[data-do], [data-event], [data-look]")?.dataset ?? {};
  if (click) act(click);
  else if (look) inspect(Number(look));
  else if (event) go(run.events[event].t, Number(event));
});
addEventListener("keydown", (event) => {
  if (event.key === "Escape" && chosen) inspect(0);
  if (!run || event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, #logs")) return;
  if (event.key === "ArrowRight") next();
  else if (event.key === "ArrowLeft") back();
  else if (event.key === " " && !event.target.matches("button, summary, a")) {
    event.preventDefault();
    $("play").click();
  }
});
addEventListener("popstate", open);
addEventListener("resize", () => {
  shown = "";
  if (run) draw();
});
document.body.className = RECORDED ? "is-recorded" : "is-live";
open();
