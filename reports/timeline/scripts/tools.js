// Connects the filters, the buttons and the gestures to the view.

import { FILTERS, limitSpan } from "./address.js";
import { listen } from "./gestures.js";
import { explainMarks } from "./hits.js";
import { describeStrip } from "./series.js";
import { byName, clamp, duration, OUTCOMES, part } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Timeline } from "./main.js" */

const SUGGESTIONS = 300; // for a filter
const PANEL_FROM = 0.6; // of the height of the screen

/** @param {(typeof FILTERS)[number]} name */
function field(name) {
  return /** @type {HTMLInputElement | HTMLSelectElement} */ (part(name));
}

/** Return the value of a filter. @param {Data} data @param {(typeof FILTERS)[number]} name */
function valueOfField(data, name) {
  const text = field(name).value.trim();
  return name === "key" ? data.keyOf(text) : text;
}

/** @param {Data} data @param {View} view */
export function showFilters(data, view) {
  const choices = [.../** @type {HTMLSelectElement} */ (part("node")).options];
  if (!choices.some(({ value }) => value === view.node)) part("node").append(new Option(view.node)); // from the address
  for (const name of FILTERS) {
    if (valueOfField(data, name) !== view[name]) field(name).value = view[name];
    field(name).classList.toggle("x-set", view[name] !== "");
  }
  part("clear").hidden = FILTERS.every((name) => !view[name]);
}

/** @param {Timeline} timeline */
export function setUpTools(timeline) {
  const { index, nodes, proved } = timeline.data;
  const options = (/** @type {string[]} */ names) =>
    names
      .slice(0, SUGGESTIONS)
      .sort(byName)
      .map((name) => new Option(name, name));
  part("keys").append(...options(index.keys));
  part("processes").append(...options(index.processes));
  part("node").append(...options(nodes));
  for (const [name, values] of /** @type {const} */ ([
    ["key", index.keys],
    ["node", nodes],
  ])) {
    field(name).disabled = !values.length;
    if (!values.length) field(name).title = `The history names no ${name}s`;
  }
  for (const name of FILTERS)
    field(name).addEventListener("input", () => timeline.change({ [name]: valueOfField(timeline.data, name) }));
  part("clear").addEventListener("click", () => {
    timeline.change({ key: "", process: "", node: "", outcome: "" });
    part("chart").focus({ preventScroll: true });
  });
  part("copy").addEventListener("click", async () => {
    timeline.saveAddress();
    const copied = await navigator.clipboard?.writeText(location.href).then(
      () => true,
      () => false,
    );
    part("copied").textContent = copied ? "The link to this view is copied." : "Copy the link from the address bar.";
  });
  part("proved").hidden = !proved.size;
  explainMarks(timeline.data);
  const origin = index.origin === "0" ? [] : [`The axis counts from ${timeline.data.instant(0)}.`];
  const untimed = index.timed ? [] : ["The history has no times, so the axis counts its entries."];
  part("notes").textContent = [...index.notes, ...origin, ...untimed].join(" ");
}

/** Say what is at a point of the chart. @param {Timeline} timeline @param {number} x @param {number} y */
function showTip({ chart, data }, x, y) {
  const band = chart?.bandAt(x, y);
  const text = band?.tip ?? (chart ? describeStrip(chart, x, y) : "");
  const op = text ? -1 : (chart?.operationAt(x, y, 4) ?? -1);
  const tip = part("tip");
  part("chart").style.cursor = op < 0 ? "grab" : "pointer";
  tip.hidden = op < 0 && !text;
  if (text) tip.textContent = text;
  else if (op >= 0) {
    const { index } = data;
    const took = index.timed && index.length[op] >= 0 ? ` after ${duration(index.length[op])}` : "";
    const name = data.peek(op)?.slice(0, 2).join(" ") ?? index.names[index.f[op]];
    tip.textContent = `${name}\nprocess ${index.processes[index.process[op]]}, ${OUTCOMES[index.outcome[op]]}${took}`;
    for (const fault of data.peek(op)?.[7]?.[0] ?? []) tip.append(`\n${fault}`);
    data.details(op); // the next tip has its name
  }
  tip.style.left = `${clamp(x + 12, 0, part("chart").clientWidth - tip.offsetWidth)}px`;
  tip.style.top = `${part("chart").offsetTop + y + 16}px`;
}

/** On a narrow screen the panel is below the chart. Scroll until its start shows. */
function revealPanel() {
  const { top } = part("panel").getBoundingClientRect();
  const isBelow = top >= part("chart").getBoundingClientRect().bottom;
  const hidden = top - innerHeight * PANEL_FROM;
  if (isBelow && hidden > 0) scrollBy(0, hidden);
}

/** @param {Timeline} timeline */
export function setUpGestures(timeline) {
  const { data } = timeline;
  listen({
    zoom: (factor, x) => timeline.zoom(factor, x),
    pan: (pixels) => timeline.pan(pixels),
    step: (direction) => timeline.step(direction),
    showAll: () => timeline.change({ from: 0, to: data.index.end }),
    close: () => timeline.change({ op: -1 }),
    hover: (x, y) => showTip(timeline, x, y),
    leave() {
      part("tip").hidden = true;
    },
    async pick(x, y, touch) {
      const op = timeline.chart?.bandAt(x, y) ? -1 : (timeline.chart?.operationAt(x, y, touch ? 16 : 4) ?? -1);
      showTip(timeline, x, y);
      if (op < 0) return;
      await timeline.change({ op });
      revealPanel();
    },
    choose(first, last) {
      const [from, to] = [first, last].map((x) => clamp(timeline.shareAt(x), 0, 1) * data.index.end);
      timeline.change(first === last ? timeline.centredOn(from) : limitSpan(data, [from, to]));
    },
  });
}
