// The strip above the chart, which always shows the whole history.

import { spanOfIncident } from "./address.js";
import { Painter } from "./paint.js";
import { clamp, OUTCOMES, part } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Layout } from "./layout.js" */

const OVERVIEW_HEIGHT = 36;

/**
 * Return how many operations fill a bar. A burst, such as the final reads, is cut off, so that it flattens no other bar.
 * @param {number[]} totals
 */
function fullHeight(totals) {
  const busy = totals.filter((total) => total > 0).sort((a, b) => a - b);
  const usual = busy[Math.floor((busy.length - 1) * 0.75)] ?? 1;
  return Math.min(busy.at(-1) ?? 1, 2 * usual);
}

/**
 * Draw the throughput of the whole history, its incidents, and the part that the chart shows.
 * @param {Data} data @param {View} view @param {Layout} layout
 */
export function drawOverview(data, view, { width, left }) {
  const { overview, end, incidents } = data.index;
  const paint = new Painter(part("overview"), width, OVERVIEW_HEIGHT);
  const x = (/** @type {number} */ time) => left + (clamp(time, 0, end) / end) * (width - left);
  paint.use("ink").write("Overview", 0, OVERVIEW_HEIGHT / 2, { weight: 650, size: left < 64 ? 10 : 11 });
  paint.use("soft").fill(left, 0, width - left, OVERVIEW_HEIGHT);
  const totals = overview[0].map((ok, at) => ok + overview[1][at] + overview[2][at]);
  const most = fullHeight(totals);
  const edge = (/** @type {number} */ at) => Math.round(x((at * end) / overview[0].length));
  for (const at of overview[0].keys()) {
    let top = OVERVIEW_HEIGHT;
    const scale = (OVERVIEW_HEIGHT - 8) / Math.max(most, totals[at]);
    for (const [code, outcome] of OUTCOMES.entries()) {
      const height = overview[code][at] && Math.max(overview[code][at] * scale, 1);
      top -= height;
      paint.use(outcome, code ? 0.9 : 0.45).fill(edge(at), top, edge(at + 1) - edge(at), height);
    }
  }
  for (const [from, to] of data.gaps()) paint.use("fault", 0.4).hatch(x(from), 0, x(to) - x(from), OVERVIEW_HEIGHT);
  const spans = incidents.flatMap((incident) => [spanOfIncident(data, incident) ?? []]);
  for (const [from, to] of spans.filter((span) => span.length))
    paint.use("bad", 0.4).fill(x(from), 0, x(to) - x(from), 4);
  for (const op of data.proved) paint.use("bad").fill(x(data.begin[op]) - 1, 0, 2, 4);
  const [from, to] = [x(view.from), x(view.to)];
  paint.use("card", 0.45).fill(left, 4, from - left, OVERVIEW_HEIGHT);
  paint.fill(to, 4, width - to, OVERVIEW_HEIGHT);
  paint.use("ink", 0.8).outline(Math.min(from, width - 4), 0, Math.max(to - from, 4), OVERVIEW_HEIGHT);
}
