// Messages on their way, here called letters. Each has an arrowhead on its link, and a bubble
// beside it that covers nothing else.

// How much of its way a message has gone, from 0 to 1; nothing when it is not on its way.
function progress(letter, now, until) {
  const { way, takes, state } = letter, [end] = way.at(-1);
  if (now < way[0][0] || (now >= end && state !== "held")) return null;
  const n = way.findIndex(([at]) => at > now);
  if (n < 0) return now <= until ? way.at(-1)[1] / takes : null;
  const [from, gone] = way[n - 1], [to, next] = way[n];
  return (gone + ((next - gone) * (now - from)) / (to - from)) / takes;
}

const isHeld = ({ way, state }, now) => {
  const n = way.findIndex(([at]) => at > now);
  return n < 0 ? state === "held" : n > 0 && way[n - 1][1] === way[n][1];
};

const overlap = (a, b) => a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

// Return the free box that is nearest to the wanted one, if there is any. On each axis, the best box
// is either where it was wanted, or touches an edge. So only those positions are tried.
function freePlace(wanted, taken, area) {
  const tries = (at, size) => [
    wanted[at], area[at], area[at] + area[size] - wanted[size],
    ...taken.flatMap((it) => [it[at] - wanted[size] - 3, it[at] + it[size] + 3]),
  ].filter((it) => it >= area[at] && it <= area[at] + area[size] - wanted[size]);
  let best, nearest = Infinity;
  const rows = tries("y", "height");
  for (const x of tries("x", "width")) {
    for (const y of rows) {
      const far = (x - wanted.x) ** 2 + (y - wanted.y) ** 2;
      if (far >= nearest) continue;
      const box = { ...wanted, x, y };
      if (!taken.some((it) => overlap(box, it))) [best, nearest] = [box, far];
    }
  }
  return best;
}

const arrowhead = ([x, y], [dx, dy]) => make("path.head", { d: "M5 0 -5 4.5 -5 -4.5Z", transform: `matrix(${dx} ${dy} ${-dy} ${dx} ${x} ${y})` });

// Where there is room, a request has its name from the paper. Replies and narrow pictures have a word.
function labelOfLetter({ name, word }, hasRoom) {
  if (!hasRoom || !word || name.endsWith("reply")) return word;
  return name === "AppendEntries" ? `${name} ${word}` : name;
}

// The bubbles of older messages are placed first, so that a new one pushes none aside.
function drawLetters(run, now, places, fixed, area, { radius, letter: perLetter, line }, hasRoom, chosen) {
  const taken = [...fixed], marks = [], bubbles = [];
  for (const letter of run.messages) {
    const gone = progress(letter, now, run.until), word = labelOfLetter(letter, hasRoom);
    if (gone === null) continue;
    const start = places[letter.from - 1], end = places[letter.to - 1], long = Math.hypot(end[0] - start[0], end[1] - start[1]);
    const dx = (end[0] - start[0]) / long, dy = (end[1] - start[1]) / long;
    const at = radius + 14 + gone * (long - 2 * (radius + 14));
    // Each direction keeps to its own side of the link.
    const beside = (far) => [start[0] + dx * at - dy * far, start[1] + dy * at + dx * far];
    const opacity = letter.state === "lost" ? Math.min(1, (letter.way.at(-1)[0] - now) / 6) : null;
    const look = `${termLook(letter.term)}${isHeld(letter, now) ? " held" : ""}${letter.id === chosen ? " chosen" : ""}`;
    const [x1, y1] = beside(4);
    if (!word) {
      marks.push(make("g", { class: `pulse ${look}`, opacity, "data-look": letter.id },
        make("circle.reach", { cx: x1, cy: y1, r: 11 }), make("circle.beat", { cx: x1, cy: y1, r: 3.5 })));
      continue;
    }
    const width = word.length * perLetter + 14, height = line + 5;
    const box = freePlace(around(beside(Math.abs(dy) * width / 2 + Math.abs(dx) * height / 2 + 11), width, height), taken, area);
    const [x, y] = box ? [box.x + width / 2, box.y + height / 2] : [x1, y1];
    marks.push(make("g", { class: look, opacity }, make("line.tether", { x1, y1, x2: x, y2: y }), arrowhead([x1, y1], [dx, dy])));
    if (!box) continue;
    taken.push(box);
    bubbles.push(make("g", { class: `letter ${look}`, opacity, "data-look": letter.id },
      make("rect.reach", around([x, y], width + 10, height + 16)), make("rect.bubble", { ...box, rx: height / 2 }), make("text", { x, y }, word)));
  }
  return make("g", make("g", marks), make("g", bubbles));
}
