// The logs as in the figures of the Raft paper: a column for each index, a colour for each term.

function entryOf([term, text], isCommitted) {
  return make("td", make("div", { class: `entry ${termLook(term)}${isCommitted ? " kept" : ""}` },
    make("small", `term ${term}`), text || "no-op",
    make("span.unseen", isCommitted ? ", committed" : ", not committed")));
}

function snapshotOf({ index, term, x }) {
  return make("td", { colspan: index }, make("div", { class: `entry kept snapshot ${termLook(term)}` },
    make("small", `snapshot, term ${term}`), `x is ${x || "not set"}`));
}

const lastIndexOf = ({ snapshot, log }) => snapshot.index + log.length;

// The voters that a node counts: two lines are a joint configuration.
const votersOf = ({ voters = [] }) => voters.map((half, n) => make("div", n > 0 && make("span.unseen", "and "), half.join(" ")));

function logsOf(frame, size, showsVoters) {
  const last = Math.max(...numbersTo(size).map((id) => lastIndexOf(frame[id])));
  const row = (id) => {
    const node = frame[id], { snapshot, log, commit } = node;
    const group = (frame.groups ?? []).findIndex((it) => it.nodes.includes(id)) + 1;
    return make("tr", { class: node.role },
      make("th", { scope: "row" }, make("span.wide", "Node "), `${id} `, group > 0 && make("span.unseen", `of group ${group}, `),
        make("small.wide", roleOf(id, node)), make("p.wide", `term ${node.term}, ${node.vote ? `voted for ${node.vote}` : "no vote yet"}`)),
      showsVoters && make("td.voters", votersOf(node)),
      snapshot.index > 0 && snapshotOf(snapshot),
      log.map((entry, n) => entryOf(entry, snapshot.index + n < commit)),
      make("td.rest", { colspan: last - lastIndexOf(node) + 1 }, !lastIndexOf(node) && "empty"),
      make("td.x", node.x && `x is ${node.x}`));
  };
  return [
    make("thead", make("tr", make("th", { scope: "col" }, "Log", make("span.wide", " index")), showsVoters && make("th", { scope: "col" }, "Voters"),
      numbersTo(last).map((index) => make("th.index", { scope: "col" }, index)), make("td.rest"), make("th.x", { scope: "col" }, "State machine"))),
    make("tbody", numbersTo(size).map(row)),
  ];
}
