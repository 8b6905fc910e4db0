// The panel: the contents of the picture as words and buttons, for keyboards and screen readers.

const numbersTo = (last) => Array.from({ length: last }, (_, n) => n + 1);
const groupsOf = (run, frame) => frame.groups?.map((it) => it.nodes) ?? [numbersTo(run.size)];
const linksOf = (groups) => groups.flatMap((nodes) => nodes.flatMap((a) => nodes.filter((b) => b > a).map((b) => [a, b])));
const isCut = (frame, a, b) => frame.cuts.some(([c, d]) => c === a && d === b);

const doing = (click, label, name) => make("button", { "data-do": click, "aria-label": name }, label);

function actsOf(id, node, frame, size) {
  const off = size > 1 && frame.cuts.filter((link) => link.includes(id)).length === size - 1;
  const button = (verb, label) => doing(`${verb}-${id}`, label, `${label}: node ${id}`);
  return make("div", make("span", `Node ${id}`), button("write", "Write"), button("read", "Read"),
    node.role === "stopped" ? button("start", "Start") : button("stop", "Stop"),
    off ? button("reconnect", "Connect") : button("cut_off", "Cut off"));
}

const compactionsOf = (run, frame) => (frame.groups ? [] : numbersTo(run.size).map((id) => doing(`compact-${id}`, `Compact log ${id}`)));

function networkOf(run, frame, now) {
  const links = linksOf(groupsOf(run, frame)).map(([a, b]) => {
    const cut = isCut(frame, a, b);
    return doing(`${cut ? "join" : "cut"}-${a}-${b}`, `${cut ? "Mend" : "Cut"} ${a}–${b}`, `${cut ? "Mend" : "Cut"} the link between nodes ${a} and ${b}`);
  });
  const letters = run.messages.filter((it) => progress(it, now, run.until) !== null).map((it) => {
    const name = it.word ? `${it.name} “${it.word}”` : it.name;
    return make("button", { "data-look": it.id, "aria-label": `Inspect ${name} from node ${it.from} to node ${it.to}` },
      `${name} ${it.from} → ${it.to}${isHeld(it, now) ? ", held" : ""}`);
  });
  return [links, letters.length ? letters : [make("span.soft", "No message is on its way.")]];
}

const TIMES_MS = { delay: [10, 30, 100, 200, 400], timeout: [100, 200, 400, 800, 1600] };

function showTiming(frame) {
  for (const [name, times] of Object.entries(TIMES_MS)) {
    const all = [...new Set([...times, frame[name]])].sort((a, b) => a - b);
    fill($(name), all.map((ms) => make("option", { value: ms }, `${ms} ms`)));
    $(name).value = frame[name];
  }
}

// Which group has which buckets: only the one that can move has words, and a button.
function bucketsOf({ buckets, home, groups }) {
  const moves = buckets.indexOf(home), rests = groups.some((it) => it.states[moves] === "owned");
  const cell = (gid, state, n) => {
    if (n !== moves) return make("td", { class: state }, make("span.unseen", state === "none" ? "no" : state));
    const free = !RECORDED && rests && (state === "none" || state === "gone");
    return make("td", { class: state }, free ? doing(`move-${gid + 1}`, "Move here", `Move bucket ${home} to group ${gid + 1}`) : state);
  };
  return [
    make("tr", make("th", { scope: "col" }, make("span.unseen", "Group")), ...buckets.map((it) => make("th", { scope: "col" }, it === home ? `bucket ${it}` : make("span.unseen", `bucket ${it}`)))),
    ...groups.map(({ states }, gid) => make("tr", make("th", { scope: "row" }, `Group ${gid + 1}`), ...states.map((state, n) => cell(gid, state, n)))),
  ];
}

// Each line wraps below its own indentation, so that no window cuts the code.
function codeOf({ where, source, line }) {
  const lines = [`# ${where}`, ...source.trimEnd().split("\n")], deciding = line ? lines.findIndex((it) => it.includes(line)) : -1;
  return lines.map((it, n) => make(n === deciding ? "mark" : "span", { style: `--indent: ${it.length - it.trimStart().length}` }, `${it.trimStart()}\n`));
}

const linkTo = (name) => (RECORDED ? `${encodeURIComponent(name)}.html` : `?lesson=${encodeURIComponent(name)}`);

// Show the parts of the page that depend on the lesson, and not on the moment.
function showLesson(run, isOwn) {
  const number = run.lessons.findIndex(([name]) => name === run.lesson), next = run.lessons[number + 1];
  fill($("lesson"), run.lessons.map(([name, question], n) => make("option", { value: name }, `${n + 1}. ${question}`)));
  $("lesson").value = run.lesson;
  $("number").textContent = `Lesson ${number + 1} of ${run.lessons.length}`;
  $("question").textContent = document.title = run.question;
  $("text").replaceChildren(...run.text.map((it) => make("p", it)));
  $("try").hidden = !run.try;
  $("exercise").textContent = run.try;
  $("answer").hidden = !run.answer;
  $("answer").lastChild.textContent = run.answer;
  $("timing").hidden = !run.timing;
  $("rule").textContent = run.rule;
  $("code").hidden = !run.code.source;
  $("code").firstChild.textContent = `The code that decides it: ${run.code.name}`;
  $("code").lastChild.replaceChildren(...(run.code.source ? codeOf(run.code) : []));
  $("further").replaceChildren(...[
    run.paper && make("span.soft", `Raft paper, section ${run.paper}`),
    next && make("a", { href: linkTo(next[0]) }, `Next: ${next[1]}`),
  ].filter((it) => it));
  $("note").hidden = !run.note;
  $("note").textContent = run.note;
  $("over").hidden = !isOwn;
}
