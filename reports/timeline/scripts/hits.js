// Shows the faults of requests and of Raft messages on the operations that they hit: as marks, and in words.

import { RAFT_MARK, REQUEST_MARK } from "./data.js";
import { element, part } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Chart } from "./draw.js" */
/** @import { Painter } from "./paint.js" */

const MARKED_WIDTH = 6; // of the narrowest bar that gets marks in a crowded view
const CROWDED = 150; // operations with marks in one view

/** Draw a diamond at the start of a bar for faults of requests, and a line below it for those of Raft. @param {Painter} paint @param {Chart} chart */
export function drawMarks(paint, chart) {
  const { index, proved } = chart.data;
  const hit = chart.visible.filter((op) => index.marks[op]);
  let omitted = false;
  for (const op of hit) {
    const bar = chart.bar(op);
    if (!bar) continue;
    if (hit.length > CROWDED && bar.width < MARKED_WIDTH && !proved.has(op)) {
      omitted = true;
      continue;
    }
    if (index.marks[op] & RAFT_MARK) paint.use("ink", 0.8).fill(bar.x, bar.y + bar.height - 1, bar.width, 2);
    if (index.marks[op] & REQUEST_MARK) {
      const radius = Math.min(4, bar.height / 2 + 1);
      const [x, y] = [Math.max(bar.x, chart.layout.left + radius), bar.y + 1];
      paint.use("card").diamond(x, y, radius + 1.5);
      paint.use("ink").diamond(x, y, radius);
    }
  }
  part("crowded").hidden = !omitted;
}

/** Show in the legend only the marks that the history has. @param {Data} data */
export function explainMarks({ index }) {
  part("request-mark").hidden = !index.marks.some((marks) => marks & REQUEST_MARK);
  part("raft-mark").hidden = !index.marks.some((marks) => marks & RAFT_MARK);
}

/** Return paragraphs on the faults of Raft messages that an operation met. @param {Data} data @param {Hits[1]} hits */
export function describeRaftHits(data, hits) {
  const paragraphs = hits.flatMap(([at, request]) => {
    const fault = data.index.faults[at];
    if (!fault) return []; // the timeline has only the first faults of a very long history
    const what = ` ${fault.relayed}, within ${data.period(fault.begin, fault.end)}.`;
    return element("p", "", element("b", "", fault.kind), what, ` Its ${request} overlaps that time.`);
  });
  const doubt = element("p", "sub", "Whether it depended on these messages is not recorded.");
  return paragraphs.length ? [...paragraphs, doubt] : [];
}
