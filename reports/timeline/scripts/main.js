// Starts the timeline, and keeps the chart, the panels, the filters and the address in step with the view.

import {
  FILTERS,
  firstView,
  frame,
  frameOperation,
  limitSpan,
  readAddress,
  spanOfIncident,
  writeAddress,
} from "./address.js";
import { loadData } from "./data.js";
import { Chart } from "./draw.js";
import { setUpGestures } from "./gestures.js";
import { Layout } from "./layout.js";
import { describeLife } from "./life.js";
import { describeLogs, describeOperation, describeStart } from "./panel.js";
import { clamp, count, part } from "./text.js";
import { setUpTools, showFilters } from "./tools.js";

/** @import { Data } from "./data.js" */

const ADDRESS_DELAY_MS = 150; // Safari limits how often a page may change its address

/** The view, and all that the reader can do with it. The root is `aria-busy` until the page shows the view. */
export class Timeline {
  /** @type {Chart | undefined} */
  chart;
  /** The view that the panels show. @type {View | undefined} */
  #described;
  /** @type {Layout | undefined} */
  #layout;
  #passes = new Uint8Array();
  #missing = "";
  #addressTimer = 0;
  #stale = false;
  #rendering = false;

  /** @param {Data} data @param {HTMLElement} root */
  constructor(data, root) {
    this.data = data;
    this.root = root;
    this.view = firstView(data);
  }

  /** @param {Partial<View>} changes */
  change(changes) {
    this.view = { ...this.view, ...changes };
    this.#missing = "";
    part("copied").replaceChildren();
    clearTimeout(this.#addressTimer);
    this.#addressTimer = setTimeout(() => this.saveAddress(), ADDRESS_DELAY_MS);
    return this.render();
  }

  saveAddress() {
    clearTimeout(this.#addressTimer);
    this.#addressTimer = 0;
    history.replaceState(null, "", writeAddress(this.data, this.view));
    this.root.ariaBusy = String(this.#rendering);
  }

  /** Show the view in the address, unless that leads to another part of the page. */
  async followAddress() {
    clearTimeout(this.#addressTimer);
    this.#addressTimer = 0;
    const found = readAddress(this.data, location.hash);
    if (found || !location.hash) this.view = found?.view ?? firstView(this.data);
    this.#missing = found?.missing ?? "";
    await this.render();
    if (found) this.reveal();
  }

  reveal() {
    this.root.scrollIntoView();
    part("chart").focus({ preventScroll: true });
  }

  /** Open an operation, and move to it if the chart does not show it well. @param {number} op */
  open(op) {
    const { from, to } = this.view;
    const [begin, end] = [this.data.begin[op], this.data.end[op]];
    const clear = begin >= from && begin <= to && (end - begin) * 200 > to - from;
    this.change({ op, ...(clear ? {} : frameOperation(this.data, op)) });
    part("chart").scrollIntoView({ block: "nearest" });
  }

  /** Open the next or the previous operation that passes the filters. @param {number} direction 1 or -1 */
  step(direction) {
    const { op, from, to } = this.view;
    const inView = this.chart?.visible.at(direction > 0 ? 0 : -1);
    const before = op < 0 ? (direction > 0 ? -1 : this.data.size) : op;
    const passing =
      direction > 0 ? this.#passes.indexOf(1, before + 1) : this.#passes.subarray(0, before).lastIndexOf(1);
    const next = op < 0 ? (inView ?? passing) : passing;
    if (next < 0) return;
    const begin = this.data.begin[next];
    const outside = this.data.end[next] < from || begin > to;
    this.change({ op: next, ...(outside ? this.centredOn(begin) : {}) });
  }

  /** @param {number} time */
  centredOn(time) {
    const half = (this.view.to - this.view.from) / 2;
    return limitSpan(this.data, [time - half, time + half]);
  }

  showAll() {
    this.change({ from: 0, to: this.data.index.end });
  }

  /** @param {string} key */
  async showLife(key) {
    await this.change({ key });
    part("life").scrollIntoView({ block: "nearest" });
  }

  /** @param {Incident} incident */
  showIncident(incident) {
    const span = spanOfIncident(this.data, incident);
    if (span) this.change(frame(this.data, span));
  }

  /** Return how far right a position is in the time area of a canvas, from 0 to 1. @param {number} x */
  shareAt(x) {
    const { left, width } = this.#layout ?? { left: 0, width: 1 };
    return (x - left) / (width - left);
  }

  /** Zoom around `x`, or else around the open operation or the middle. @param {number} factor @param {number} [x] */
  zoom(factor, x) {
    const { from, to, op } = this.view;
    const ofOp = op < 0 ? -1 : ((this.data.begin[op] + this.data.end[op]) / 2 - from) / (to - from);
    const share = x === undefined ? (ofOp >= 0 && ofOp <= 1 ? ofOp : 0.5) : clamp(this.shareAt(x), 0, 1);
    const wanted = limitSpan(this.data, [0, (to - from) / factor]);
    const length = wanted.to - wanted.from;
    const begin = from + share * (to - from - length);
    this.change(limitSpan(this.data, [begin, begin + length]));
  }

  /** @param {number} pixels */
  pan(pixels) {
    const { from, to } = this.view;
    this.change(this.centredOn((from + to) / 2 + (this.shareAt(pixels) - this.shareAt(0)) * (to - from)));
  }

  /** Bring the page up to date. Changes in the meantime are shown together afterwards. */
  async render() {
    this.#stale = true;
    if (this.#rendering) return;
    this.#rendering = true;
    this.root.ariaBusy = "true";
    try {
      while (this.#stale) {
        this.#stale = false;
        await this.#show(this.view);
      }
    } finally {
      this.#rendering = false;
      this.root.ariaBusy = String(this.#addressTimer !== 0);
    }
  }

  /** @param {View} view */
  async #show(view) {
    const { data } = this;
    const before = this.#described;
    const filtered = FILTERS.some((name) => view[name] !== before?.[name]);
    if (filtered) this.#passes = await data.filter(view);
    const width = part("chart").clientWidth;
    if (!width) return; // the page is being printed, or the section is folded
    if (filtered || this.#layout?.width !== width) this.#layout = new Layout(data, view, width);
    this.chart = new Chart(data, view, this.#layout, this.#passes);
    this.chart.draw();
    if (this.chart.wanted.length) {
      await Promise.all(this.chart.wanted.map((op) => data.details(op)));
      this.chart.draw();
    }
    part("status").textContent = this.#status(view, this.chart.visible.length);
    if (filtered) showFilters(data, view);
    if (filtered || view.op !== before?.op) await this.#describe(view);
    this.#described = view;
  }

  /** @param {View} view */
  async #describe(view) {
    const { data } = this;
    const [panel, logs, life] = await Promise.all([
      (view.op < 0 ? describeStart : describeOperation)(data, view, this),
      describeLogs(data, view),
      describeLife(data, view, this),
    ]);
    const focused = document.activeElement;
    part("panel").replaceChildren(...panel);
    part("logs").replaceChildren(...logs);
    part("life").replaceChildren(...life);
    if (focused && !focused.isConnected) {
      const same = [...part("panel").querySelectorAll("button")].find((tool) => tool.ariaLabel === focused.ariaLabel);
      ((focused.ariaLabel && same) || part("chart")).focus({ preventScroll: true });
    }
  }

  /** @param {View} view @param {number} visible */
  #status(view, visible) {
    const { index, nodes, recordsNodes } = this.data;
    if (this.#missing) return `The timeline has no operation ${this.#missing}.`;
    if (view.key && !index.keys.includes(view.key)) return `No operation in the timeline has the key ${view.key}.`;
    if (view.process && !index.processes.includes(view.process)) return `The timeline has no process ${view.process}.`;
    if (view.node && !nodes.includes(view.node)) return `The timeline has no node ${view.node}.`;
    const passing = this.#passes.reduce((sum, passes) => sum + passes, 0);
    const noun = passing < this.data.size ? "matching operation" : "operation";
    const unfiltered = view.node && !recordsNodes ? "; they record no node" : "";
    return `${visible.toLocaleString("en")} of ${count(passing, noun)}, ${this.data.period(view.from, view.to)}${unfiltered}`;
  }
}

async function start() {
  const root = document.getElementById("interactive-timeline");
  const source = document.getElementById("timeline-data")?.textContent;
  if (!root || !source || !("DecompressionStream" in window)) return; // the static picture stays
  const timeline = new Timeline(await loadData(source), root);
  setUpTools(timeline);
  setUpGestures(timeline);
  root.ariaBusy = "true";
  root.hidden = false;
  document.documentElement.classList.add("has-timeline");
  await timeline.followAddress();
  addEventListener("hashchange", () => timeline.followAddress());
  document.addEventListener("click", (event) => {
    // A link to the present address changes nothing, so the browser does not report it.
    const link = event.target instanceof Element ? event.target.closest("a[href^='#op='], a[href^='#row=']") : null;
    if (!event.defaultPrevented && link?.getAttribute("href") === location.hash) timeline.reveal();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => timeline.render());
  new ResizeObserver(() => requestAnimationFrame(() => timeline.render())).observe(root);
}

await start();
