// Turns the mouse, fingers and keys into moves of the view. The wheel alone still scrolls the page.

import { limitSpan } from "./address.js";
import { describeStrip } from "./series.js";
import { clamp, duration, OUTCOMES, part } from "./text.js";

/** @import { Timeline } from "./main.js" */

const DRAG_PIXELS = 5; // a shorter move is a click
const PANEL_FROM = 0.6; // of the height of the screen

/** @param {Timeline} timeline */
export function setUpGestures(timeline) {
  listenToPointers(timeline);
  listenToOverview(timeline);
  listenToKeys(timeline);
}

function hideTip() {
  part("tip").hidden = true;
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
    const details = data.peek(op);
    const name = details ? `${details.label} ${details.title}` : index.names[index.f[op]];
    tip.textContent = `${name}\nprocess ${index.processes[index.process[op]]}, ${OUTCOMES[index.outcome[op]]}${took}`;
    for (const fault of details?.hits?.[0] ?? []) tip.append(`\n${fault}`);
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

/** Open the operation under a pointer. @param {Timeline} timeline @param {PointerEvent} event */
async function pick(timeline, { offsetX: x, offsetY: y, pointerType }) {
  const reach = pointerType === "touch" ? 16 : 4;
  const op = timeline.chart?.bandAt(x, y) ? -1 : (timeline.chart?.operationAt(x, y, reach) ?? -1);
  showTip(timeline, x, y);
  if (op < 0) return;
  await timeline.change({ op });
  revealPanel();
}

/** @param {Timeline} timeline */
function listenToPointers(timeline) {
  const chart = part("chart");
  /** Where each pointer that is down was last. @type {Map<number, number>} */
  const pointers = new Map();
  let dragged = false;
  chart.addEventListener("pointerdown", (event) => {
    if (event.button) return;
    chart.setPointerCapture(event.pointerId);
    dragged = pointers.size > 0;
    pointers.set(event.pointerId, event.offsetX);
  });
  chart.addEventListener("pointermove", (event) => {
    const before = pointers.get(event.pointerId);
    const x = event.offsetX;
    if (before === undefined) return showTip(timeline, x, event.offsetY);
    if (!dragged && Math.abs(x - before) < DRAG_PIXELS) return;
    dragged = true;
    hideTip();
    const other = [...pointers].find(([id]) => id !== event.pointerId)?.[1];
    if (other === undefined) timeline.pan(before - x);
    else timeline.zoom(Math.max(Math.abs(x - other), 20) / Math.max(Math.abs(before - other), 20), other);
    pointers.set(event.pointerId, x);
  });
  chart.addEventListener("pointerup", (event) => {
    const wasDown = pointers.delete(event.pointerId);
    if (wasDown && !dragged) pick(timeline, event);
  });
  chart.addEventListener("pointercancel", (event) => pointers.delete(event.pointerId));
  chart.addEventListener("pointerleave", (event) => event.pointerType === "touch" || hideTip());
  chart.addEventListener("blur", hideTip);
  chart.addEventListener("dblclick", (event) => timeline.zoom(event.shiftKey ? 1 / 3 : 3, event.offsetX));
  const turn = (/** @type {WheelEvent} */ event) => {
    const [across, down] = [event.deltaX, event.deltaY].map((delta) => delta * (event.deltaMode ? 30 : 1));
    if (event.ctrlKey || event.metaKey) timeline.zoom(Math.exp(-clamp(down, -50, 50) / 100), event.offsetX);
    else if (event.shiftKey || Math.abs(across) > Math.abs(down)) timeline.pan(across || down);
    else return;
    event.preventDefault();
  };
  chart.addEventListener("wheel", turn, { passive: false });
}

/** A drag chooses a span, and a click moves the view there. @param {Timeline} timeline */
function listenToOverview(timeline) {
  const overview = part("overview");
  let start = 0;
  const timeAt = (/** @type {number} */ x) => clamp(timeline.shareAt(x), 0, 1) * timeline.data.index.end;
  const isDrag = (/** @type {PointerEvent} */ event) => Math.abs(event.offsetX - start) >= DRAG_PIXELS;
  overview.addEventListener("pointerdown", (event) => {
    overview.setPointerCapture(event.pointerId);
    start = event.offsetX;
  });
  overview.addEventListener("pointermove", (event) => {
    if (!overview.hasPointerCapture(event.pointerId) || !isDrag(event)) return;
    const times = [start, event.offsetX].map(timeAt);
    timeline.change(limitSpan(timeline.data, [Math.min(...times), Math.max(...times)]));
  });
  overview.addEventListener(
    "pointerup",
    (event) => isDrag(event) || timeline.change(timeline.centredOn(timeAt(start))),
  );
}

/** @param {Timeline} timeline */
function listenToKeys(timeline) {
  const chart = part("chart");
  /** @type {Record<string, () => void>} */
  const keys = {
    "+": () => timeline.zoom(2),
    "=": () => timeline.zoom(2),
    "-": () => timeline.zoom(0.5),
    ArrowLeft: () => timeline.pan(-chart.clientWidth / 5),
    ArrowRight: () => timeline.pan(chart.clientWidth / 5),
    0: () => timeline.showAll(),
    n: () => timeline.step(1),
    p: () => timeline.step(-1),
    Escape: () => timeline.change({ op: -1 }),
  };
  timeline.root.addEventListener("keydown", (event) => {
    const typing = event.target instanceof HTMLInputElement || event.target instanceof HTMLSelectElement;
    if (typing || event.ctrlKey || event.metaKey || event.altKey || !Object.hasOwn(keys, event.key)) return;
    event.preventDefault();
    keys[event.key]();
  });
}
