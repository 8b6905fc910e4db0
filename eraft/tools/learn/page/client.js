// The client: a card for each of its newest requests, with the answer or the lack of one.

const SIGNS = { waits: "…", done: "✓", refused: "✗", unknown: "?" };
const NO_ANSWER = { waits: "waits", unknown: "no answer" };

const clientHeight = ({ line }) => 2 * line + 10;
const wishOf = ({ text }) => text || "read";
const answerOf = ({ outcome, answer }) => answer || NO_ANSWER[outcome];

// The arrow points to the node while the client waits, and back once it has an answer.
// It passes above the top node.
function drawArrow({ outcome }, [x, bottom], lane, [toX, toY], radius) {
  const end = toY - radius - 11, bend = Math.min(40, Math.abs(toX - x) / 2, end - lane), side = Math.sign(toX - x);
  const d = `M${x} ${bottom}Q${x} ${lane} ${x + side * Math.min(bend, 8)} ${lane}H${toX - side * bend}Q${toX} ${lane} ${toX} ${lane + bend}V${end}`;
  return [make("path.asks", { d }), outcome === "waits" ? arrowhead([toX, end], [0, 1]) : arrowhead([x, bottom + 5], [0, -1])];
}

// Give each frame the request that has changed last. Only that one has an arrow: several would cross.
function noteLatest(frames) {
  let latest, known = [];
  for (const frame of frames) {
    const states = frame.requests.map((it) => JSON.stringify(it));
    frame.latest = latest = frame.requests.findLast((_, n) => !known.includes(states[n]))?.id ?? latest;
    known = states;
  }
}

function drawClient({ requests, latest }, places, width, scale) {
  const { card, line, radius } = scale, height = clientHeight(scale), figure = 2.9 * line, step = card + 2;
  const shown = requests.slice(-Math.max(1, Math.floor((width - figure) / step)));
  const left = Math.max(0, (width - figure - Math.max(shown.length, 1) * step) / 2), x = left + figure / 2 - 2;
  const cards = shown.map((request, n) => {
    const middle = left + figure + (n + 0.5) * step, { outcome, node } = request;
    return make("g", { class: `request ${outcome}` },
      request.id === latest && outcome !== "unknown" && drawArrow(request, [middle, height], height + line * 0.8, places[node - 1], radius),
      make("rect", { ...around([middle, height / 2], card - 3, height - 2), rx: 7 }),
      make("text.wish", { x: middle, y: (height - line) / 2 }, `${wishOf(request)} → node ${node}`),
      make("text.answer", { x: middle, y: (height + line) / 2 }, `${SIGNS[outcome]} ${answerOf(request)}`));
  });
  return make("g", { id: "client" },
    make("path.person", { d: "M-9 22a9 8 0 0 1 18 0ZM0 2a5 5 0 1 1 0 10a5 5 0 1 1 0-10", transform: `translate(${x} 1) scale(${line / 16})` }),
    make("text.label", { x, y: height - line / 2 }, "Client"),
    shown.length ? cards : make("text.label", { x: left + figure + step / 2, y: height / 2 }, "no request yet"));
}

// The requests as a list, for screen readers.
const requestsOf = ({ requests }) => requests.map((it) => make("li", `${wishOf(it)} to node ${it.node}: ${answerOf(it)}`));
