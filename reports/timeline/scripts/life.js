// The life of the chosen key as a table: its versions, who wrote and who read each.

import { chip } from "./panel.js";
import { button, count, element, having } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Timeline } from "./main.js" */

const [TIED, UNKNOWN, NO_VERSION] = [1, 2, 3]; // `RowCertainty` in lives.py
const FIRST_ROWS = 14;
const MORE_ROWS = 100;
const FIRST_READERS = 10;
const MORE_READERS = 200;

/** @param {Data} data @param {View} view @param {Timeline} timeline */
export async function describeLife(data, view, timeline) {
  const key = data.index.keys.indexOf(view.key);
  if (key < 0) return [];
  const { order, versions } = await data.life(key);
  const body = element("tbody", "");
  let first = Math.max(Math.min(findStart(data, view, versions) - 5, versions.length - FIRST_ROWS), 0);
  let last = Math.min(first + FIRST_ROWS, versions.length);

  /** @param {number} before @param {number} after */
  async function extend(before, after) {
    first = Math.max(first - before, 0);
    last = Math.min(last + after, versions.length);
    const shown = versions.slice(first, last);
    const rows = await Promise.all(
      shown.map((version, at) => describeVersion(data, view, timeline, version, shown[at - 1])),
    );
    body.replaceChildren(...rows.flat());
    earlier.textContent = `${count(first, "row")} above`;
    later.textContent = `${count(versions.length - last, "row")} below`;
    earlier.hidden = first === 0;
    later.hidden = last === versions.length;
  }
  const earlier = button("", () => extend(MORE_ROWS, 0));
  const later = button("", () => extend(0, MORE_ROWS));
  await extend(0, 0);

  const heads = ["value", "written by", "read by"].map((text) => element("th", "", text));
  const ties = versions.some(({ place }) => place === TIED) ? " Rows marked as a tie have the same number." : "";
  const partial = data.index.windows ? " Only the operations in this file count." : "";
  return [
    element("h3", "", `The life of key ${view.key}`),
    element("p", "sub", order + ties + partial),
    earlier,
    element("table", "", element("thead", "", element("tr", "", ...heads)), body),
    later,
  ];
}

/** Return the row to show: that of the open operation, of a proof in the view, or of the time of the view. @param {Data} data @param {View} view @param {Life["versions"]} versions */
function findStart(data, view, versions) {
  const inView = (/** @type {number} */ op) => data.end[op] >= view.from && data.begin[op] <= view.to;
  /** @type {((op: number) => boolean)[]} */
  const tests = [(op) => op === view.op, (op) => data.proved.has(op) && inView(op), (op) => data.end[op] >= view.from];
  const rows = tests.map((test) =>
    versions.findIndex(({ writer, readers }) => (writer >= 0 && test(writer)) || readers.some(test)),
  );
  return rows.find((row) => row >= 0) ?? versions.length;
}

/**
 * Return the row of a version, after a heading if it is the first one outside the order.
 * @param {Data} data @param {View} view @param {Timeline} timeline
 * @param {Life["versions"][number]} version
 * @param {Life["versions"][number] | undefined} above
 */
async function describeVersion(data, view, timeline, { text, writer, place, readers }, above) {
  const wide = (/** @type {HTMLElement} */ cell) => element("tr", "", having(cell, { colspan: 3 }));
  const readBy = await listOperations(data, view, timeline, readers);
  if (place === NO_VERSION) return [wide(element("th", "", "Failed, or without a known result")), wide(readBy)];
  const tie = place === TIED ? [" ", element("small", "", "tie")] : [];
  const writtenBy = element("td", "", writer < 0 ? "" : await chip(data, view, timeline, writer));
  const row = element("tr", place === TIED ? "x-tied" : "", element("td", "", text, ...tie), writtenBy, readBy);
  const opens = place === UNKNOWN && above?.place !== UNKNOWN;
  return opens ? [wide(element("th", "", "Without a known place in this order")), row] : [row];
}

/** Return a cell with the first operations and those that matter, and a button for more. @param {Data} data @param {View} view @param {Timeline} timeline @param {number[]} ops */
async function listOperations(data, view, timeline, ops) {
  const cell = element("td", "");
  /** @param {number} limit */
  async function fill(limit) {
    const shown = ops.filter((op, at) => at < limit || op === view.op || data.proved.has(op));
    cell.replaceChildren(...(await Promise.all(shown.map((op) => chip(data, view, timeline, op)))));
    if (shown.length === ops.length) return;
    const more = `${(ops.length - shown.length).toLocaleString("en")} more`;
    cell.append(button(more, () => fill(limit + MORE_READERS), { class: "x-chip" }));
  }
  await fill(FIRST_READERS);
  return cell;
}
