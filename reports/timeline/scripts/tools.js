// Connects the filters and the buttons to the view.

import { FILTERS } from "./address.js";
import { explainMarks } from "./hits.js";
import { byName, field, part } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Timeline } from "./main.js" */

const SUGGESTIONS = 300; // for a filter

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
  part("in").addEventListener("click", () => timeline.zoom(2));
  part("out").addEventListener("click", () => timeline.zoom(0.5));
  part("all").addEventListener("click", () => timeline.showAll());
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
