// The view, and the address that keeps it: #op=434&from=2.85&to=2.91&key=2&process=7&node=kv1&outcome=ok
// A drill links to one of its rows with #row=NAME.

import { clamp, OUTCOMES, SECOND } from "./text.js";

/** @import { Data } from "./data.js" */

export const FILTERS = /** @type {const} */ (["key", "process", "node", "outcome"]);
const ROW_MARGIN = 0.05; // the rows of a drill follow each other without a gap, so a wider view shows the others too

/** Move a span into the history, and widen it if it is too short to draw. @param {Data} data @param {Span} span */
export function limitSpan(data, [from, to]) {
  const { end, timed } = data.index;
  const shortest = timed ? Math.max(100, end / 1e12) : 4;
  const length = Math.min(Math.max(to - from, shortest), end);
  const begin = clamp((from + to - length) / 2, 0, end - length);
  return { from: begin, to: begin + length };
}

/** Return a view of a span with a share of its length on both sides. @param {Data} data @param {Span} span */
export function frame(data, [begin, end], share = 0.6) {
  const margin = Math.max((end - begin) * share, (data.index.end / Math.max(data.index.total, 1)) * 4);
  return limitSpan(data, [begin - margin, end + margin]);
}

/** Return a view of an operation, together with the others of its proof. @param {Data} data @param {number} op */
export function frameOperation(data, op) {
  const proof = data.proofOf(op);
  return frame(data, data.spanOf(proof?.ops.includes(op) ? proof.ops : [op]));
}

/** @param {Data} data @param {Incident} incident @returns {Span | null} */
export function spanOfIncident(data, incident) {
  return incident.span ?? (incident.ops.length ? data.spanOf(incident.ops) : null);
}

/** Return what the page shows first: the story, the first incident or proof, or everything. @param {Data} data @returns {View} */
export function firstView(data) {
  const { incidents, proofs, opening, end } = data.index;
  const finding = (incidents[0] && spanOfIncident(data, incidents[0])) ?? (proofs[0] && data.spanOf(proofs[0].ops));
  const span = opening.length ? data.spanOf(opening) : finding;
  const time = span ? frame(data, span) : { from: 0, to: end };
  return { ...time, op: opening[0] ?? -1, key: "", process: "", node: "", outcome: "" };
}

/**
 * Return the view in an address, and the operation that it names if the timeline lacks it.
 * Return null if the address leads to another part of the page.
 * @param {Data} data
 * @param {string} hash
 */
export function readAddress(data, hash) {
  const given = new URLSearchParams(hash.slice(1));
  if (!["op", "from", "to", "row", ...FILTERS].some((name) => given.get(name))) return null;
  const view = firstView(data);
  for (const name of FILTERS) view[name] = given.get(name) ?? "";
  view.key = data.keyOf(view.key);
  if (!OUTCOMES.includes(view.outcome)) view.outcome = "";
  const wanted = given.get("op") ?? "";
  view.op = wanted ? data.number.indexOf(Number(wanted)) : -1;
  const unit = data.index.timed ? SECOND : 1;
  const [from, to] = ["from", "to"].map((name) => Number.parseFloat(given.get(name) ?? "") * unit);
  const row = data.index.drillRows.find((term) => term[2] === given.get("row"));
  if (row) Object.assign(view, frame(data, [row[0], row[1]], ROW_MARGIN));
  else if (from < to && Number.isFinite(to - from)) Object.assign(view, limitSpan(data, [from, to]));
  else if (view.op >= 0) Object.assign(view, frameOperation(data, view.op));
  return { view, missing: view.op < 0 ? wanted.slice(0, 40) : "" };
}

/** @param {Data} data @param {View} view */
export function writeAddress(data, view) {
  const parts = new URLSearchParams();
  if (view.op >= 0) parts.set("op", String(data.number[view.op]));
  const unit = data.index.timed ? SECOND : 1;
  const places = clamp(Math.ceil(4 - Math.log10((view.to - view.from) / unit)), 0, 9); // finer than a pixel
  for (const name of /** @type {const} */ (["from", "to"])) {
    parts.set(name, String(Number((view[name] / unit).toFixed(places))));
  }
  for (const name of FILTERS) if (view[name]) parts.set(name, view[name]);
  return `#${parts}`;
}
