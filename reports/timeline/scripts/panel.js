// The panel beside the chart: the open operation, or else where to begin. And the log lines of that moment.

import { describeRaftHits } from "./hits.js";
import { describeFault } from "./layout.js";
import { valuesAt } from "./series.js";
import { button, count, duration, element, having, linkTo, OUTCOMES, pairList, SECOND } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Timeline } from "./main.js" */

const MEANINGS = ["ok", "fail: it had no effect", "info: its outcome is unknown"];
const LOG_MARGIN = SECOND / 2;
const LOG_LINES = 200;
const CHIPS = 12; // operations of one proof

/** Return a link to an operation. @param {Data} data @param {View} view @param {Timeline} timeline @param {number} op */
export async function chip(data, view, timeline, op) {
  const { label, title } = await data.details(op);
  const outcome = OUTCOMES[data.index.outcome[op]];
  const classes = `x-chip x-${outcome}${data.proved.has(op) ? " x-proved" : ""}`;
  const link = element("a", classes, outcome === "ok" ? label : `${label} ${outcome}`);
  having(link, { href: `#op=${data.number[op]}`, title: `${title}, ${data.period(data.begin[op], data.end[op])}` });
  if (op === view.op) link.ariaCurrent = "true";
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey) return;
    event.preventDefault(); // the address alone would drop the filters
    timeline.open(op);
  });
  return link;
}

/** @param {Timeline} timeline @param {string} key */
function keyButton(timeline, key) {
  return button(key, () => timeline.showLife(key), { class: "x-chip", title: "Show the life of this key" });
}

/** @param {string} heading @param {HTMLElement[]} content */
function group(heading, content) {
  return content.length ? [element("h4", "", heading), ...content] : [];
}

/** @param {Data} data @param {View} view @param {Timeline} timeline @param {Proof} proof */
async function describeProof(data, view, timeline, proof) {
  const chips = await Promise.all(proof.ops.slice(0, CHIPS).map((op) => chip(data, view, timeline, op)));
  const more = proof.ops.length > CHIPS ? "…" : "";
  return element("p", "", proof.title, element("br", ""), ...chips, more);
}

/** Return the content of the panel while no operation is open. @param {Data} data @param {View} view @param {Timeline} timeline */
export async function describeStart(data, view, timeline) {
  const { incidents, proofs, keys } = data.index;
  const stories = incidents.map((incident) => {
    const look = { class: "x-chip x-proved", title: incident.sentence };
    const show = button(incident.kind, () => timeline.showIncident(incident), look);
    const known = incident.keys.filter((key) => keys.includes(key));
    const buttons = known.map((key) => keyButton(timeline, key));
    const when = incident.span ? data.period(...incident.span) : "";
    return element("p", "", show, when, ...(known.length ? [element("br", ""), "keys ", ...buttons] : []));
  });
  const firsts = proofs.filter((proof, at) => proofs.findIndex((other) => other.title === proof.title) === at);
  const shown = await Promise.all(firsts.slice(0, 4).map((proof) => describeProof(data, view, timeline, proof)));
  const help = matchMedia("(hover: none)").matches
    ? [
        ["open", "tap an operation"],
        ["zoom", "pinch, or drag in the overview"],
        ["pan", "drag sideways"],
      ]
    : [
        ["open", "click an operation; n and p for the next and the previous one"],
        ["zoom", "Ctrl and the wheel, + and −, or drag in the overview"],
        ["pan", "drag, or ← and →"],
      ];
  return [...group("Incidents", stories), ...group("Proofs", shown), ...group("How to explore", [pairList("", help)])];
}

/** Return the content of the panel for the open operation. @param {Data} data @param {View} view @param {Timeline} timeline */
export async function describeOperation(data, view, timeline) {
  const { op } = view;
  const { index, begin, end } = data;
  const { label, title, error, trace, keyCount, keys, fields, hits } = await data.details(op);
  const [requestFaults, raftFaults] = hits ?? [[], []];
  const completed = index.length[op] >= 0;
  const labelled = (/** @type {string} */ title) => ({ title, "aria-label": title });
  const head = element(
    "div",
    "x-head",
    element("h3", "", label),
    button("‹", () => timeline.step(-1), labelled("Previous operation (p)")),
    button("›", () => timeline.step(1), labelled("Next operation (n)")),
    button("×", () => timeline.change({ op: -1 }), labelled("Close (Esc)")),
  );
  const timestamps = fields.filter(([name]) => name.endsWith("_ts") || name === "ts");
  const rest = fields.filter((field) => !timestamps.includes(field));
  const facts = pairList("", [
    ["outcome", element("b", `x-${OUTCOMES[index.outcome[op]]}`, MEANINGS[index.outcome[op]])],
    ["error", error],
    ["process", index.processes[index.process[op]]],
    ["store", index.stores[index.store[op]].join(", ")],
    ["began", data.instant(begin[op], 9)],
    ["ended", completed ? data.instant(end[op], 9) : "never"],
    ["took", completed && index.timed ? duration(index.length[op]) : ""],
    ...timestamps,
    ["index", String(data.number[op])],
    ["trace", trace && traceLink(index.traceUrl, trace)],
  ]);
  const proofs = index.proofs.filter((proof) => proof.ops.includes(op)).slice(0, 3);
  const incidents = index.incidents.filter((incident) => !proofs.length && incident.ops.includes(op));
  const accesses = await Promise.all(keys.map((key) => describeAccess(data, timeline, key, op)));
  const others =
    keyCount > keys.length ? [element("p", "sub", `and ${count(keyCount - keys.length, "other key")}`)] : [];
  const met = raftFaults.map(([at]) => index.faults[at]);
  const faults = index.faults.filter(
    (fault) => !fault.failed && fault.begin <= end[op] && fault.end >= begin[op] && !met.includes(fault),
  );
  const measured = valuesAt(index.servers, begin[op]).filter(([, values]) => values);
  const paragraph = (/** @type {string} */ text) => element("p", "", text);
  return [
    head,
    paragraph(title),
    ...group("In the proof of", await Promise.all(proofs.map((proof) => describeProof(data, view, timeline, proof)))),
    ...group("Faults of its requests", requestFaults.map(paragraph)),
    ...group("Raft messages of its regions", describeRaftHits(data, raftFaults)),
    ...group("Operation", [facts]),
    ...group(
      "In the incident",
      incidents.map((incident) => paragraph(incident.sentence)),
    ),
    ...group("Keys", accesses.length ? [pairList("", accesses), ...others] : []),
    ...group(
      hits ? "Other faults at that time" : "Faults at that time",
      faults.slice(0, 20).map((fault) => paragraph(describeFault(data, fault))),
    ),
    ...group("Servers at its start", measured.length ? [pairList("", measured)] : []),
    ...group("As recorded", rest.length ? [pairList("x-raw", rest)] : []),
  ];
}

/** @param {string[]} url @param {string} trace */
function traceLink(url, trace) {
  return /^https?:\/\//i.test(url[0] ?? "") ? linkTo(url.join(trace), trace) : trace;
}

/**
 * Say what an operation did with a key.
 * @param {Data} data @param {Timeline} timeline @param {number} key @param {number} op
 * @returns {Promise<[Node, Node]>}
 */
async function describeAccess(data, timeline, key, op) {
  const versions = (await data.life(key)).versions.filter((version) => version.text);
  const verb = data.index.outcome[op] === 0 ? "wrote" : "tried to write";
  const read = versions.filter((version) => version.readers.includes(op)).map((version) => `read ${version.text}`);
  const wrote = versions.filter((version) => version.writer === op).map((version) => `${verb} ${version.text}`);
  const lines = [...read, ...wrote].map((line) => element("div", "", line));
  return [keyButton(timeline, data.index.keys[key]), element("div", "", ...lines)];
}

/** Return the lines that the nodes logged around the start and the end of the open operation. @param {Data} data @param {View} view */
export async function describeLogs(data, view) {
  if (view.op < 0 || !data.index.logSeconds.length) return [];
  const moments = [data.begin[view.op], data.end[view.op]];
  const near = moments.flatMap((time) => [time - LOG_MARGIN, time + LOG_MARGIN]);
  const seconds = [...new Set(near.map((time) => Math.floor(time / SECOND)))].sort((a, b) => a - b);
  const blocks = await Promise.all(seconds.map((second) => data.logs(second)));
  const distance = (/** @type {number} */ time) => Math.min(...moments.map((moment) => Math.abs(time - moment)));
  const all = blocks.flatMap((block) => block?.lines ?? []);
  const lines = all.filter(([time, node]) => distance(time) <= LOG_MARGIN && (!view.node || node === view.node));
  const closest = new Set(lines.toSorted((a, b) => distance(a[0]) - distance(b[0])).slice(0, LOG_LINES));
  const rows = lines
    .filter((line) => closest.has(line))
    .flatMap(([time, node, text]) => [
      element("span", "", element("b", "", `${data.instant(time)} ${node} `), text),
      "\n",
    ]);
  const lacks = lines.length > LOG_LINES || blocks.some((block, at) => (block ? block.more : seconds[at] >= 0));
  const scope = `Within ${duration(LOG_MARGIN)} of its start or its end${view.node ? `, of ${view.node} only` : ""}.`;
  const rest = lacks ? " The folder logs may have more lines." : rows.length ? "" : " No line was found.";
  return [
    element("h3", "", `Logs around ${(await data.details(view.op)).label}`),
    element("p", "sub", scope + rest),
    ...(rows.length ? [element("pre", "lines", ...rows)] : []),
  ];
}
