// The address is the state: the lesson, the seed, what was clicked when, and the moment that is
// shown. Every rule of Raft is in the run, which the server plays again for each click.

const $ = (id) => document.getElementById(id);
const CALM = matchMedia("(prefers-reduced-motion: reduce)");
const NARROW = matchMedia("(max-width: 900px)");
const MS_PER_S = 50; // of the scene, for each second that people watch
const MORE_MS = 1000;

// `now` is the moment, and `told` the last event that was told: several can happen at one moment.
let run, now = 0, told = -1, going = "", resting = 0, lastFrame = 0, seen = -1, shown = "", logsWidth = 0, pressed;

const query = () => new URLSearchParams(location.search);
const eventAt = (time) => run.events.findLastIndex((it) => it.t <= time);
const frameAt = (time) => run.frames.findLast((it) => it.t <= time) ?? run.frames[0];
const following = () => run.events[told + 1];
const isOwn = () => Boolean(query().get("do"));

async function load(until) {
  const asked = query();
  if (until) asked.set("until", until);
  const reply = await fetch(`/run?${asked}`).catch(() => null);
  if (!reply?.ok) {
    halt();
    $("note").hidden = false;
    $("note").textContent = reply ? await reply.text() : "There is no answer. Look at the terminal in which eraft learn was started.";
    $("note").scrollIntoView({ block: "nearest" });
    return false;
  }
  run = await reply.json();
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

// What the address says: at the beginning, and after the browser's Back or Forward.
async function open() {
  halt();
  seen = -1;
  if (await load()) {
    const moment = Number(query().get("t")) || 0;
    if (moment > run.until) await load(Math.ceil(moment));
    now = Math.min(moment, run.until);
    told = eventAt(now);
    draw();
  }
}

function draw() {
  const frame = frameAt(now), size = run.size;
  drawRing($("ring"), run, frame, now);
  $("at").value = now;
  $("at").setAttribute("aria-valuetext", `${Math.round(now)} ms`);
  const key = `${frame.t} ${told} ${going}`;
  if (key !== shown || ($("network").open && !going)) {
    shown = key;
    fill($("acts"), numbersTo(size).map((id) => actsOf(id, frame[id], frame, size)));
    showLogs(frame);
    fill($("requests"), requestsOf(frame));
    fill($("compactions"), compactionsOf(run, frame));
    if (frame.groups) fill($("buckets"), bucketsOf(frame));
    const [links, letters] = networkOf(run, frame, now);
    fill($("links"), links);
    fill($("letters"), going ? [make("span.soft", "Pause to see the messages on their way.")] : letters);
    tell();
  }
}

// Logs that are too long for the window show their ends.
function showLogs(frame) {
  fill($("table"), logsOf(frame, run.size, run.hasLearners));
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

// What was clicked later than this moment no longer happens.
async function act(click) {
  go(Math.ceil(now));
  const before = (query().get("do") ?? "").split(".").filter((it) => it && parseInt(it) <= now);
  if (before.length >= run.most_clicks) {
    $("now").textContent = `These are too many clicks: a link can have ${run.most_clicks}. Go back in time, or start over.`;
    return;
  }
  remember({ do: [...before, `${now}-${click}`].join("."), version: run.version, seed: query().get("seed") ?? "1" }, "pushState");
  await open();
}

async function again(changes) {
  remember({ do: "", t: "", ...changes }, "pushState");
  await open();
}

// Time

function halt() {
  going = "";
  $("play").textContent = "Play";
}

async function start(how) {
  if (now >= run.until && !(await load(run.until + MORE_MS))) return;
  if (now >= run.until) {
    $("now").textContent = "This is the end: no lesson lasts longer.";
    return;
  }
  going = how;
  resting = 0;
  lastFrame = performance.now();
  $("play").textContent = how === "play" ? "Pause" : "Play";
  requestAnimationFrame(step);
}

function step(time) {
  if (!going) return;
  const passed = (Math.min(100, time - lastFrame) / 1000) * $("speed").value, next = following();
  lastFrame = time;
  if (resting > 0) resting -= passed;
  else {
    const isFar = going === "next" && next && next.t - now > 50; // nothing to read meanwhile
    now = CALM.matches ? next?.t ?? run.until : now + passed * MS_PER_S * (isFar ? 3 : 1);
    if (next && now >= next.t) {
      now = next.t;
      told += 1;
      resting = 0.6 + next.text.length * 0.03; // time to read
      if (going === "next") return go(now, told);
    } else if (now >= run.until) return go(run.until);
  }
  draw();
  requestAnimationFrame(step);
}

function next() {
  const event = following();
  if (!event && !isOwn() && nextLesson()) location.search = `?lesson=${nextLesson()}`;
  else if (event && (CALM.matches || going === "next")) go(event.t, told + 1);
  else start("next");
}

function back() {
  const event = now > run.events[told]?.t ? told : told - 1;
  go(run.events[event]?.t ?? 0, Math.max(event, -1));
}

$("next").onclick = next;
$("back").onclick = back;
$("play").onclick = () => (going === "play" ? go(now) : start("play"));
$("at").oninput = () => go(Number($("at").value));
$("lesson").onchange = () => { location.search = `?lesson=${$("lesson").value}`; };
$("over").onclick = async () => {
  await again({});
  $("next").focus(); // this button is gone now
};
$("chances").onclick = () => again({ seed: Number(query().get("seed") ?? 1) + 1 });
$("network").ontoggle = () => run && draw();
// While the picture moves, a message is no longer there when the button or the finger goes up.
$("ring").onpointerdown = ({ target }) => { pressed = { click: target.closest("[data-do]")?.dataset.do, at: now }; };
$("ring").onclick = (event) => {
  event.stopPropagation();
  if (!pressed.click) return;
  now = pressed.at;
  act(pressed.click);
};
addEventListener("click", ({ target }) => {
  const { do: click, event } = target.closest("[data-do], [data-event]")?.dataset ?? {};
  if (click) act(click);
  else if (event) go(run.events[event].t, Number(event));
});
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, #logs")) return;
  if (event.key === "ArrowRight") next();
  else if (event.key === "ArrowLeft") back();
  else if (event.key === " " && !event.target.matches("button, summary, a")) {
    event.preventDefault();
    $("play").click();
  }
});
addEventListener("popstate", open);
addEventListener("resize", () => run && draw());
open();
