// The fields of one message, under their names in the Raft paper.

function fieldsOf(letter, run, frame, now) {
  const { purpose, fields: meanings } = run.glossary[letter.name];
  const rows = Object.entries(letter.fields).map(([name, value]) =>
    make("tr", make("th", { scope: "row" }, name), make("td.value", `${value}`), make("td.soft", meanings[name])));
  const canHold = !RECORDED && !isCut(frame, ...[letter.from, letter.to].sort());
  return [
    make("h2", letter.name, make("span.soft", ` from node ${letter.from} to node ${letter.to}`)),
    make("p", purpose),
    make("table", { "aria-label": "Fields" }, rows.length ? rows : make("tr", make("td.value", letter.word))),
    make("p", make("button", { "data-look": 0 }, "Close"),
      canHold && make("button", { "data-do": `hold-${letter.id}` }, isHeld(letter, now) ? "Let it go" : "Hold it back")),
  ];
}
