// Draws one view of the history, and finds what is under the pointer.

import { drawMarks } from "./hits.js";
import { AXIS_HEIGHT } from "./layout.js";
import { drawOverview } from "./overview.js";
import { Painter } from "./paint.js";
import { drawStrips } from "./series.js";
import { clamp, duration, OUTCOMES, part, SECOND } from "./text.js";

/** @import { Data } from "./data.js" */
/** @import { Layout } from "./layout.js" */

const LABELLED_BANDS = 300; // in one view; with more, faults of an instant get no names
const TITLE_WIDTH = 44; // of the narrowest bar that gets a title

/**
 * Return where an arrow between two bars begins and ends: near their ends, where it does not cover their titles.
 * @param {Box} from @param {Box} to @param {number} width of the chart
 * @returns {[number[], number[]]}
 */
function connect(from, to, width) {
  const right = Math.min(from.x + from.width, to.x + to.width, width) - (to.y > from.y ? 10 : 16);
  const down = Math.sign(to.y - from.y);
  return [
    [clamp(right, from.x, from.x + from.width), from.y + (from.height * (1 + down)) / 2],
    [clamp(right, to.x, to.x + to.width), to.y + (to.height * (1 - down)) / 2],
  ];
}

export class Chart {
  /** The operations in the time of the view that pass the filters, and those that do not. @type {number[]} */
  visible = [];
  /** @type {number[]} */
  hidden = [];
  /** The operations whose details the drawing lacked. @type {number[]} */
  wanted = [];

  /** @param {Data} data @param {View} view @param {Layout} layout @param {Uint8Array} passes */
  constructor(data, view, layout, passes) {
    this.data = data;
    this.view = view;
    this.layout = layout;
    this.scale = (layout.width - layout.left) / (view.to - view.from);
    for (let op = 0; op < data.size && data.begin[op] <= view.to; op++) {
      if (data.end[op] >= view.from) (passes[op] ? this.visible : this.hidden).push(op);
    }
  }

  /** Return where a time is. Far times stay near the edge, because a canvas fails at huge numbers. @param {number} time */
  x(time) {
    return clamp(this.layout.left + (time - this.view.from) * this.scale, -50, this.layout.width + 50);
  }

  /** Return the bar of an operation as x, y, width and height; null if its lane is hidden. @param {number} op */
  bar(op) {
    const { index, begin, end } = this.data;
    const { laneTop, laneHeight } = this.layout;
    const top = laneTop[index.laneOf[index.process[op]]];
    if (top === undefined) return null;
    const x = this.x(begin[op]);
    const gap = laneHeight > 14 ? 2 : laneHeight > 6 ? 1 : 0.5;
    const width = this.x(end[op]) - x;
    return { x, y: top + gap, width: Math.max(width > 4 ? width - 1 : width, 1.5), height: laneHeight - 2 * gap };
  }

  /** Return the height of a latency on a logarithmic scale. @param {number} ns */
  #latencyY(ns) {
    const { y, height } = this.layout.latency ?? { y: 0, height: 0 };
    const { fastest, slowest } = this.data;
    const share = Math.log(Math.max(ns / fastest, 1)) / Math.log(Math.max(slowest / fastest, 10));
    return y + height - 4 - share * (height - 12);
  }

  /** Return the operation closest to a point, within `reach` pixels; or -1. @param {number} x @param {number} y @param {number} reach */
  operationAt(x, y, reach) {
    const { latency, left } = this.layout;
    const { end, index, proved } = this.data;
    let [found, least] = [-1, reach];
    for (const op of x < left ? [] : this.visible) {
      const box =
        latency && y >= latency.y && index.length[op] >= 0
          ? { x: this.x(end[op]), y: this.#latencyY(index.length[op]), width: 0, height: 0 }
          : this.bar(op);
      if (!box) continue;
      const across = Math.max(box.x - x, x - box.x - box.width, 0);
      const away = Math.hypot(across, Math.max(box.y - y, y - box.y - box.height, 0));
      const distance = away - (proved.has(op) && box.width < 5 ? 2 : 0); // its mark is wider than its bar
      if (distance < least) [found, least] = [op, distance];
    }
    return found;
  }

  /** @param {number} x @param {number} y */
  bandAt(x, y) {
    const near = (/** @type {Band} */ band) => x >= this.x(band.begin) - 4 && x <= this.x(band.end) + 4;
    const hit = this.layout.bands.filter((band) => y >= band.y && y <= band.y + band.height && near(band));
    return x < this.layout.left ? undefined : (hit.find((band) => band.form === "point") ?? hit.at(-1));
  }

  draw() {
    const { width, height, left } = this.layout;
    const paint = new Painter(part("chart"), width, height);
    this.wanted = [];
    this.#drawRows(paint);
    this.#drawAxis(paint);
    paint.clipped(left, 0, width - left, height, () => {
      this.#drawGaps(paint);
      this.#drawBands(paint);
      drawStrips(paint, this);
      this.#drawBars(paint, this.hidden, "line");
      for (const [code, outcome] of OUTCOMES.entries()) {
        const ops = this.visible.filter((op) => this.data.index.outcome[op] === code);
        this.#drawBars(paint, ops, outcome);
        this.#drawLatencies(paint, ops, outcome);
      }
      this.#drawProof(paint);
      this.#drawSelection(paint);
      drawMarks(paint, this);
    });
    drawOverview(this.data, this.view, this.layout);
  }

  /** @param {Painter} paint */
  #drawRows(paint) {
    const { width, left, headings, rows, latency } = this.layout;
    for (const { text, remark, y } of headings) {
      paint.use("line").fill(0, y, width, 1);
      const x = paint.use("ink").write(text, 0, y + 9, { weight: 650 }) + 8;
      paint.use("muted").write(remark, x, y + 9, { room: width - x });
    }
    for (const [number, { text, y, height }] of rows.entries()) {
      if (number % 2) paint.use("soft", 0.6).fill(0, y, width, height);
      paint.use("muted").write(text, left - 6, y + height / 2, { align: "right", room: left - 6 });
    }
    let above = Number.POSITIVE_INFINITY;
    for (let ns = 10 ** Math.ceil(Math.log10(this.data.fastest)); latency; ns *= 10) {
      const y = Math.round(this.#latencyY(ns));
      if (y < latency.y) break;
      if (above - y < 12) continue;
      paint.use("line").fill(left, y, width - left, 1);
      paint.use("muted").write(duration(ns), left - 6, y, { align: "right" });
      above = y;
    }
  }

  /** @param {Painter} paint */
  #drawAxis(paint) {
    const { width, height, left } = this.layout;
    const { timed, origin } = this.data.index;
    const least = Math.max(76 / this.scale, 1);
    const power = 10 ** Math.floor(Math.log10(least));
    const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
    const places = clamp(9 - Math.floor(Math.log10(step)), 0, 9);
    for (let tick = Math.ceil(this.view.from / step); tick * step <= this.view.to; tick++) {
      const x = Math.round(this.x(tick * step));
      const text = timed
        ? `${origin === "0" ? "" : "+"}${((tick * step) / SECOND).toFixed(places)} s`
        : `${tick * step}`;
      paint.use("line", 0.8).fill(x, AXIS_HEIGHT - 4, 1, height - AXIS_HEIGHT - (this.layout.strips.length ? 12 : 0));
      const align = x > width - text.length * 3 ? "right" : x < left + 4 ? "left" : "center";
      paint.use("muted").write(text, x, 10, { align });
      if (this.layout.strips.length) paint.write(text, x, height - 8, { align });
    }
    if (!timed) paint.use("muted").write("entry", 0, 10);
  }

  /** @param {Painter} paint */
  #drawGaps(paint) {
    const { laneTop, laneHeight, latency, left, width } = this.layout;
    const tops = laneTop.filter((top) => top !== undefined);
    for (const gap of this.data.gaps()) {
      const [from, to] = gap.map((time) => clamp(this.x(time), left, width));
      if (to <= from || !tops.length) continue;
      const height = tops.length * laneHeight;
      paint.use("fault", 0.35).hatch(from, tops[0], to - from, height);
      if (latency) paint.hatch(from, latency.y, to - from, latency.height);
      if (to - from > 110)
        paint.use("ink").write("not in this file", (from + to) / 2, tops[0] - 8, { align: "center" });
    }
  }

  /** @param {Painter} paint */
  #drawBands(paint) {
    const { bands, left, width } = this.layout;
    const shown = bands.filter((band) => band.end >= this.view.from && band.begin <= this.view.to);
    for (const band of shown.filter((band) => band.form !== "point")) {
      const x = Math.max(this.x(band.begin), left);
      const length = Math.max(Math.min(this.x(band.end), width) - x - 1, 2);
      if (band.form === "hollow") paint.use(band.colour).outline(x, band.y, length, band.height, { dashed: true });
      else paint.use(band.colour, band.faded ? 0.08 : length < 6 ? 0.9 : 0.3).fill(x, band.y, length, band.height);
      paint.use("ink", band.faded ? 0.45 : 1);
      paint.write(band.text, x + 4, band.y + band.height / 2, { room: length - 6, size: 10.5 });
    }
    for (const band of shown.filter((band) => band.form === "point")) {
      paint.use(band.colour === "bad" ? "bad" : "muted", band.faded ? 0.35 : 1);
      paint.diamond(this.x(band.begin), band.y + band.height / 2, 4.5);
      if (shown.length > LABELLED_BANDS) continue;
      const later = shown.filter((other) => other !== band && other.y === band.y && other.end >= band.begin);
      const room = Math.min(width, ...later.map((other) => this.x(other.begin))) - this.x(band.begin) - 14;
      paint.write(band.text, this.x(band.begin) + 8, band.y + band.height / 2, { room, size: 10.5 });
    }
  }

  /** Outcomes differ in form as well: ok is filled, fail is hollow, info is dashed. @param {Painter} paint @param {number[]} ops @param {string} colour */
  #drawBars(paint, ops, colour) {
    /** The right edge of the last bar in each lane, so that a pixel is not drawn a thousand times. @type {Map<number, number>} */
    const drawnUntil = new Map();
    const hollow = colour === "fail" || colour === "info";
    const opacity = hollow ? 1 : 0.45;
    paint.use(colour, opacity);
    for (const op of ops) {
      const bar = this.bar(op);
      if (!bar || (bar.width < 2 && bar.x < (drawnUntil.get(bar.y) ?? Number.NEGATIVE_INFINITY) - 0.5)) continue;
      drawnUntil.set(bar.y, bar.x + bar.width);
      if (hollow && bar.width > 4) {
        paint.use(colour, 0.1).fill(bar.x, bar.y, bar.width, bar.height);
        paint.use(colour).outline(bar.x, bar.y, bar.width, bar.height, { dashed: colour === "info" });
      } else paint.fill(bar.x, bar.y, bar.width, bar.height);
      if (colour !== "line" && !this.data.proved.has(op) && this.#drawTitle(paint, op, "ink"))
        paint.use(colour, opacity);
    }
  }

  /** Write the name of an operation into its bar; return whether there is room. @param {Painter} paint @param {number} op @param {string} colour */
  #drawTitle(paint, op, colour) {
    const bar = this.bar(op);
    if (!bar || bar.width < TITLE_WIDTH || bar.height < 10) return false;
    const x = Math.max(bar.x, this.layout.left) + 4;
    const room = Math.min(bar.x + bar.width, this.layout.width) - x - 2;
    if (room < TITLE_WIDTH - 6) return false;
    const { label = "", title = "" } = this.#details(op) ?? {};
    paint.use(colour).write(`${label} ${title}`, x, bar.y + bar.height / 2, { room, size: 10.5 });
    return true;
  }

  /** @param {number} op */
  #details(op) {
    const details = this.data.peek(op);
    if (!details) this.wanted.push(op);
    return details;
  }

  /** @param {Painter} paint @param {number[]} ops @param {string} colour */
  #drawLatencies(paint, ops, colour) {
    if (!this.layout.latency) return;
    const { end, index } = this.data;
    const size = colour === "ok" && ops.length > 300 ? 2 : 3;
    const drawn = new Set();
    paint.use(colour, colour === "ok" ? 0.6 : 1);
    for (const op of ops) {
      if (index.length[op] < 0) continue;
      const [x, y] = [Math.round(this.x(end[op])), Math.round(this.#latencyY(index.length[op]))];
      if (drawn.size < drawn.add(x * 4096 + y).size) paint.fill(x - 1, y - 1, size, size);
    }
  }

  /** Mark the operations of all proofs. Those of the current one also get their names, and the edges of its cycle. @param {Painter} paint */
  #drawProof(paint) {
    const proof = this.data.proofOf(this.view.op);
    const { left, width } = this.layout;
    const marked = this.visible.filter((op) => this.data.proved.has(op));
    /** @type {[text: string, x: number, y: number, colour: string][]} */
    const tags = [];
    for (const op of marked) {
      const bar = this.bar(op);
      if (!bar) continue;
      const unsure = this.data.index.outcome[op] !== 0 && bar.width > 4;
      paint.use("bad").outline(bar.x, bar.y, Math.max(bar.width, 3), bar.height, { thickness: 1.5 });
      if (!unsure) paint.fill(bar.x, bar.y, Math.max(bar.width, 3), bar.height);
      const named = this.#drawTitle(paint, op, unsure ? "ink" : "card");
      if (!named && proof?.ops.slice(0, 8).includes(op)) {
        const x = bar.x + bar.width > width - 50 ? bar.x - 24 : Math.max(bar.x + bar.width, left) + 26;
        tags.push([this.#details(op)?.label ?? "", x, bar.y + bar.height / 2, "bad"]);
      }
    }
    for (const [source, target, label] of proof?.edges ?? []) {
      const [from, to] = [source, target].map((op) => (marked.includes(op) ? this.bar(op) : null));
      if (!from || !to || Math.min(from.width, to.width) + Math.abs(from.x - to.x) < 20) continue;
      const [x, y] = paint.use("ink").arrow(...connect(from, to, width));
      tags.push([label, x, y, "ink"]);
    }
    for (const tag of tags) this.#drawTag(paint, ...tag);
  }

  /** Write a word on a background of its own. @param {Painter} paint @param {string} text @param {number} x @param {number} y @param {string} colour */
  #drawTag(paint, text, x, y, colour) {
    const style = /** @type {const} */ ({ align: "center", weight: 650 });
    const width = paint.use("card").write(text, x, y, style);
    paint.use("card", 0.9).fill(x - width / 2 - 2, y - 6, width + 4, 12);
    paint.use(colour).write(text, x, y, style);
  }

  /** Frame the open operation, and shade its time in all rows. @param {Painter} paint */
  #drawSelection(paint) {
    const { op } = this.view;
    const bar = op < 0 ? null : this.bar(op);
    if (!bar) return;
    paint.use("ink", bar.width < 6 ? 0.3 : 0.06).fill(bar.x, AXIS_HEIGHT, bar.width, this.layout.height - AXIS_HEIGHT);
    paint.use("ink").outline(bar.x - 2, bar.y - 2, Math.max(bar.width, 3) + 4, bar.height + 4, { thickness: 2 });
  }
}
