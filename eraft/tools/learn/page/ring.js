// The picture: the client above, nodes on a ring, and the messages between them.

const ROLES = { pre_candidate: "pre-candidate", candidate: "candidate", leader: "leader", follower: "follower", stopped: "stopped" };
const TERM_COLOURS = 6;

const termLook = (term) => (term ? `term${((term - 1) % TERM_COLOURS) + 1}` : "term0");
const isLearner = (id, node) => node.voters && !node.voters.flat().includes(id);
const roleOf = (id, node) => (isLearner(id, node) ? "learner" : ROLES[node.role]);
const around = ([x, y], width, height = width) => ({ x: x - width / 2, y: y - height / 2, width, height });

// `letter` is the width of a character of small text, at most, and `line` the height of a line.
const isSmall = (width, height) => width < 600 || height < 290;
const scaleOf = (small) => (small ? { radius: 18, letter: 6.6, line: 14, card: 103 } : { radius: 27, letter: 7.8, line: 17, card: 132 });

// Where each node of a ring is, with a margin for the labels below.
function placesOf(size, box, { radius, line }) {
  const angles = Array.from({ length: size }, (_, n) => (2 * Math.PI * n) / size);
  const raw = angles.map((it) => [Math.sin(it), -Math.cos(it)]);
  const wide = Math.min(box.width, 680) - 2 * (radius + line + 6), high = box.height - 2 * (radius + 8 + line);
  const along = (axis, value) => {
    const low = Math.min(...raw.map((it) => it[axis])), span = Math.max(...raw.map((it) => it[axis])) - low;
    return span < 0.01 ? 0.5 : (value - low) / span;
  };
  return raw.map(([x, y]) => [box.x + (box.width - wide) / 2 + along(0, x) * wide, box.y + radius + 8 + along(1, y) * high]);
}

// The label of the top node is beside it, so that the way to the client is free.
function labelOf(id, node, [x, y], isTop, width, { radius, letter, line }) {
  const votes = node.role === "candidate" && `${node.votes} of ${new Set(node.voters.flat()).size} votes`;
  const lines = [votes || roleOf(id, node), `term ${node.term}`];
  const half = (Math.max(...lines.map((it) => it.length)) * letter) / 2, aside = radius + 10 + half;
  const middle = isTop ? [x + aside + half <= width ? x + aside : x - aside, y - 6]
    : [Math.min(Math.max(x, half), width - half), y + radius + 8 + line];
  return { lines, middle, box: around(middle, 2 * half, 2 * line) };
}

function drawNode(id, node, [cx, cy], { lines, middle: [x, y] }, now, { radius, line }) {
  const r = radius + 5, full = 2 * Math.PI * r;
  const left = node.timeout ? Math.max(0, 1 - (now - node.since) / node.timeout) : 0;
  return make("g", { class: `node ${node.role} ${roleOf(id, node)} ${termLook(node.term)}` },
    make("circle.body", { cx, cy, r: radius }),
    make("text.number", { x: cx, y: cy }, id),
    left > 0 && make("circle.timer", { cx, cy, r, transform: `rotate(-90 ${cx} ${cy})`, "stroke-dasharray": `${left * full} ${full}` }),
    make("text.label", { x, y: y - line / 2 }, lines[0]), make("text.label", { x, y: y + line / 2 }, lines[1]));
}

function drawLinks(groups, frame, places) {
  return linksOf(groups).flatMap(([a, b]) => {
    const [x1, y1] = places[a - 1], [x2, y2] = places[b - 1], cut = isCut(frame, a, b), ends = { x1, y1, x2, y2 };
    return [make("line", { ...ends, class: cut ? "link cut" : "link" }), !RECORDED && make("line.hit", { ...ends, "data-do": `${cut ? "join" : "cut"}-${a}-${b}` })];
  });
}

function drawRing(ring, run, frame, now, chosen) {
  const { width, height } = ring.getBoundingClientRect(), small = isSmall(width, height), scale = scaleOf(small), groups = groupsOf(run, frame);
  const top = clientHeight(scale) + 1.6 * scale.line, area = { x: 0, y: top, width, height: height - top };
  const boxes = groups.map((_, n) => ({ ...area, x: (n * width) / groups.length, width: width / groups.length }));
  const places = boxes.flatMap((box, n) => placesOf(groups[n].length, box, scale));
  const labels = places.map((place, n) => labelOf(n + 1, frame[n + 1], place, n % groups[0].length === 0, width, scale));
  const titles = groups.length < 2 ? [] : groups.map(([first]) => [places[first - 1][0] - 2.5 * scale.radius - 17, places[first - 1][1] + 26]);
  const taken = [...titles.map((it) => around(it, 8 * scale.letter, scale.line)), ...places.map((it) => around(it, 2 * scale.radius + 8)), ...labels.map((it) => it.box)];
  ring.setAttribute("viewBox", `0 0 ${width} ${height}`);
  ring.classList.toggle("small", small);
  fill(ring, [
    make("g", drawLinks(groups, frame, places)),
    make("g", titles.map(([x, y], n) => make("text.group", { x, y }, `Group ${n + 1}`))),
    drawClient(frame, places, width, scale),
    make("g", places.map((place, n) => drawNode(n + 1, frame[n + 1], place, labels[n], now, scale))),
    drawLetters(run, now, places, taken, area, scale, width >= 600 && groups.length === 1, chosen),
  ]);
}
