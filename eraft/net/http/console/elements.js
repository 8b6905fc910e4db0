// Helpers that all pages share: they build elements, and format numbers and times. Names from nodes
// and users are always inserted as text, never as HTML.

const SVG = ["svg", "g", "path", "line", "rect", "circle", "text"];

// make("li.soft", { title: "..." }, "text", element): class, attributes and children are optional.
function make(name, ...children) {
  const [tag, look] = name.split(".");
  const element = SVG.includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [attribute, value] of Object.entries({ class: look, ...attributes })) {
    if (value !== null && value !== undefined) element.setAttribute(attribute, value);
  }
  element.append(...children.flat(Infinity).filter((it) => it || it === 0));
  return element;
}

// Make `old` the same as `fresh`, but keep the elements: a selection, the focus and what a reader
// has opened stay as they are.
function renew(old, fresh) {
  if (old.nodeType !== fresh.nodeType || old.nodeName !== fresh.nodeName) {
    old.replaceWith(fresh);
    return;
  }
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const { name, value } of [...fresh.attributes]) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  fill(old, [...fresh.childNodes]);
}

function fill(parent, children) {
  const known = [...parent.childNodes];
  children.forEach((child, n) => (n < known.length ? renew(known[n], child) : parent.append(child)));
  known.slice(children.length).forEach((it) => it.remove());
}

// Show the parts of a text that stand in backticks as code.
const prose = (text) => text.split("`").map((part, n) => (n % 2 ? make("code", part) : part));

// The formatters are slow to create, so they are created only once.
const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });
const DATE = new Intl.DateTimeFormat("en", { year: "numeric", month: "short", day: "numeric" });
const TIME = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const MINUTE = new Intl.DateTimeFormat("en", TIME);
const SECOND = new Intl.DateTimeFormat("en", { ...TIME, second: "2-digit" });

const count = (value) => NUMBER.format(value);
const clock = (ms) => SECOND.format(ms);

function latency(us) {
  if (!us) return "–";
  const [value, unit] = us >= 999500 ? [us / 1e6, "s"] : [us / 1000, "ms"];
  return `${value >= 99.5 ? Math.round(value) : Number(value.toPrecision(2))} ${unit}`;
}

function size(bytes) {
  const gib = bytes / 2 ** 30;
  if (gib >= 1000) return `${(gib / 1024).toFixed(1)} TiB`;
  return gib >= 1 ? `${gib.toFixed(gib >= 10 ? 0 : 1)} GiB` : `${Math.round(bytes / 2 ** 20)} MiB`;
}

function duration(ms) {
  const s = Math.max(Math.round(ms / 1000), 0), min = Math.floor(s / 60), h = Math.floor(min / 60);
  if (s < 60) return `${s} s`;
  if (min < 60) return min < 10 && s % 60 ? `${min} min ${s % 60}\u00a0s` : `${min} min`;
  if (h < 48) return min % 60 ? `${h} h ${min % 60}\u00a0min` : `${h} h`;
  return `${Math.floor(h / 24)} days`;
}

// A time of day, with its date unless that is today, and with its year unless that is this year.
// The tooltip has it in UTC, as the logs do.
function time(ms, now) {
  const utc = new Date(ms).toISOString();
  const isToday = DATE.format(ms) === DATE.format(now);
  const isThisYear = new Date(ms).getFullYear() === new Date(now).getFullYear();
  const day = (isThisYear ? DAY : DATE).format(ms);
  return make("time", { datetime: utc, title: utc }, isToday ? "" : `${day}, `, clock(ms));
}

function listed(words, max) {
  return words.length > max
    ? [...words.slice(0, max - 1), `${words.length - max + 1} more`].join(", ") : words.join(", ");
}

function buckets(runs) {
  const named = runs.map(([first, last]) => (first === last ? `${first}` : `${first}–${last}`));
  const one = runs.length === 1 && runs[0][0] === runs[0][1];
  return `bucket${one ? "" : "s"} ${listed(named, 4)}`;
}

function share(part) {
  const percent = part * 100;
  return `${percent && percent < 10 ? percent.toPrecision(2) : Math.round(percent)}%`;
}
