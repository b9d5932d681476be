// The last minutes on one axis: faults, events, the clients' figures, the regions, and one measure of the servers.

import { Painter } from "../../timeline/scripts/paint.js";
import { chooseServers, drawLevels, MEASURES } from "../../timeline/scripts/series.js";
import { clamp, duration, field, part } from "../../timeline/scripts/text.js";
import { clock, lapse, OLD_MEASURE_S } from "./dom.js";

const WINDOWS_S = [60, 120, 180, 240, 300]; // the axis grows in steps, so that the picture stands still
const AHEAD = 0.15; // of the window: room for the words of the newest faults and marks
const MOST_LANES = 4; // of faults
const MOST_SERVERS = 5;
const HEADING = 20;
const LANE = 19;
const SIZE = 12; // of the text

/** @type {Record<string, string | undefined>} */
const MARK_COLOURS = { note: "ink", rate: "ok", exit: "bad", evicted: "unsure", readmitted: "good" };

/** Return how to show a measure, also one that the report does not know. @param {Live.Snapshot["series"][0]} series @returns {Measure} */
export function measureOf({ measure, unit }) {
  return MEASURES[measure] ?? { title: measure, least: 1, say: (value) => `${Number(value.toPrecision(3))} ${unit}` };
}

/** Return each value until the next one. It ends early before a gap. @param {[number, number][]} points @param {number} now @returns {Level[]} */
function levelsOf(points, now) {
  const steps = points.slice(1).map(([time], place) => time - points[place][0]);
  const usual = steps.sort((a, b) => a - b)[steps.length >> 1] ?? 0; // a large cluster sends fewer points
  return points.map(([time, value], place) => {
    const next = points[place + 1]?.[0] ?? now;
    return [time, next - time > Math.max(OLD_MEASURE_S, 2.5 * usual) ? time + Math.max(usual, 1) : next, value];
  });
}

export class LiveChart {
  left = 64;
  /** Where the next row begins. */
  #y = 20;
  #paint;

  /** Draw a snapshot. @param {Live.Snapshot} snapshot @param {number | null} cursor the second that the user reads */
  constructor(snapshot, cursor) {
    const { clientWidth: width, clientHeight: height } = part("stage");
    const length = WINDOWS_S.find((seconds) => seconds >= snapshot.now) ?? Math.max(...WINDOWS_S);
    const from = Math.max(snapshot.now - length, 0);
    this.snapshot = snapshot;
    this.width = width;
    this.view = { from, to: from + length * (1 + AHEAD) };
    this.scale = (width - this.left) / (this.view.to - from);
    this.#paint = new Painter(part("chart"), width, height);

    const series = snapshot.series.filter(({ measure }) => measure === field("measure").value);
    const headings = 2 + Math.sign(snapshot.regions.length) + Math.sign(series.length);
    this.#drawAxis(height);
    this.#drawFaults(height);
    this.#drawMarks("notes", ({ kind }) => kind === "note" || kind === "rate");
    this.#drawMarks("events", ({ kind }) => kind !== "note" && kind !== "rate");
    const room = height - this.#y - headings * HEADING - 2;
    const regions = Math.min(snapshot.regions.length * 14, room * 0.25);
    const strips = Math.min(Math.min(series.length, MOST_SERVERS) * 20, room * 0.27);
    this.#drawLoad((room - regions - strips) * 0.58);
    this.#drawLatency((room - regions - strips) * 0.42);
    if (regions) this.#drawRegions(regions);
    if (strips) this.#drawSeries(series, strips);
    if (cursor !== null) this.#paint.use("ink", 0.6).fill(this.x(cursor + 0.5), 18, 1, height);
  }

  /** @param {number} time */
  x(time) {
    return clamp(this.left + (time - this.view.from) * this.scale, this.left, this.width);
  }

  /** Fill whole pixels from one time to another. @param {number} begin @param {number} end @param {number} y @param {number} height */
  #column(begin, end, y, height) {
    const left = Math.round(this.x(begin));
    if (end > this.view.from) this.#paint.fill(left, y, Math.max(Math.round(this.x(end)) - left, 1), height);
  }

  /** @param {string} text @param {number} y of its middle */
  #label(text, y) {
    this.#paint.use("muted").write(text, this.left - 7, y, { align: "right", room: this.left - 7, size: SIZE - 1 });
  }

  /** Begin a row, and return its top. @param {string} title @param {number} height @param {string[][]} remarks each a colour and a text */
  #row(title, height, ...remarks) {
    const y = this.#y + HEADING / 2 + 1;
    this.#paint.use("line").fill(0, Math.round(this.#y), this.width, 1);
    let x = this.#paint.use("ink").write(title, 0, y, { weight: 650, size: SIZE });
    for (const [colour, text] of remarks)
      x += 12 + this.#paint.use(colour).write(text, x + 12, y, { room: this.width - x - 12, size: SIZE });
    this.#y += HEADING + height;
    return this.#y - height;
  }

  /** @param {number} height */
  #drawAxis(height) {
    const step = [10, 30, 60].find((seconds) => seconds * this.scale > 64) ?? 120;
    for (let time = Math.ceil(this.view.from / step) * step; time <= this.view.to; time += step) {
      const x = Math.round(this.x(time));
      this.#paint.use("line", 0.6).fill(x, 16, 1, height);
      this.#paint
        .use("muted")
        .write(clock(time), x, 8, { align: x > this.width - 26 ? "right" : "center", size: SIZE });
    }
  }

  /** Draw each fault as a band, and shade its time in all rows. @param {number} height */
  #drawFaults(height) {
    const { faults, now } = this.snapshot;
    const paint = this.#paint;
    /** @type {Live.Fault[][]} */
    const lanes = [[]];
    for (const fault of faults.toSorted((a, b) => a.start - b.start)) {
      const free = lanes.find((lane) => lane.every(({ end }) => (end ?? now) < fault.start));
      if (free || lanes.length === MOST_LANES) (free ?? lanes[MOST_LANES - 1]).push(fault);
      else lanes.push([fault]);
    }
    this.#label("faults", this.#y + LANE / 2);
    for (const lane of lanes) {
      for (const [place, { start, end, state, title }] of lane.entries()) {
        if ((end ?? now) < this.view.from) continue;
        const [x, y] = [this.x(start), this.#y + 1];
        const length = Math.max(this.x(end ?? now) - x, 3);
        if (state === "failed" || state === "starting")
          paint.use("fault").outline(x, y, length, LANE - 2, { dashed: true });
        else {
          paint.use("fault", 0.11).fill(x, y, length, height);
          paint.use(state === "ended" ? "fault" : "bad", 0.28).fill(x, y, length, LANE - 2);
        }
        const room = this.x(lane[place + 1]?.start ?? this.view.to) - x - 8;
        paint
          .use("ink")
          .write(state === "failed" ? `failed: ${title}` : title, x + 4, y + LANE / 2 - 1, { room, size: SIZE });
      }
      this.#y += LANE;
    }
  }

  /** @param {string} label @param {(mark: Live.Mark) => boolean} belongs */
  #drawMarks(label, belongs) {
    const marks = this.snapshot.marks.filter((mark) => belongs(mark) && mark.time >= this.view.from);
    marks.sort((a, b) => a.time - b.time);
    const y = this.#y + LANE / 2;
    this.#label(label, y);
    for (const [place, { time, kind, text }] of marks.entries()) {
      const x = this.x(time);
      this.#paint.use(MARK_COLOURS[kind] ?? "muted").diamond(x, y, 4.5);
      this.#paint.write(text, x + 8, y, { room: this.x(marks[place + 1]?.time ?? this.view.to) - x - 16, size: SIZE });
    }
    this.#y += LANE;
  }

  /** @param {number} height */
  #drawLoad(height) {
    const { first, ok, failed, info } = this.snapshot.load;
    const y = this.#row("Operations", height, ["ok", "■ succeeded"], ["fail", "■ failed"], ["info", "■ in doubt"]);
    const most = Math.max(1, ...ok.map((number, place) => number + failed[place] + info[place]));
    const unit = 10 ** Math.floor(Math.log10(most));
    const top = Math.ceil(most / unit) * unit;
    this.#label(`${top.toLocaleString("en")}/s`, y + 6);
    for (const place of ok.keys()) {
      let bottom = y + height;
      for (const [colour, counts] of Object.entries({ ok, fail: failed, info })) {
        const column = counts[place] && Math.max((counts[place] / top) * height, 1.5);
        bottom -= column;
        this.#paint.use(colour, colour === "ok" ? 0.7 : 1);
        this.#column(first + place, first + place + 1, bottom, column);
      }
    }
  }

  /** @param {number} height */
  #drawLatency(height) {
    const { first, p99_ms } = this.snapshot.load;
    const y = this.#row("Latency", height, ["muted", "p99 of the successes in each second"]);
    const powers = p99_ms.flatMap((ms) => (ms ? [Math.log10(ms)] : []));
    const low = Math.floor(Math.min(1, ...powers));
    const high = Math.ceil(Math.max(low + 2, ...powers));
    const at = (/** @type {number} */ power) => y + height - 7 - ((power - low) / (high - low)) * (height - 12);
    for (let power = high; power >= low; power -= Math.ceil(13 / Math.max(at(low) - at(low + 1), 1))) {
      this.#paint.use("line", 0.6).fill(this.left, Math.round(at(power)), this.width, 1);
      this.#label(duration(10 ** power * 1e6), at(power));
    }
    this.#paint.use("ok");
    for (const [place, ms] of p99_ms.entries())
      if (ms) this.#column(first + place, first + place + 1, at(Math.log10(ms)) - 1, 2.5);
  }

  /** @param {number} height */
  #drawRegions(height) {
    const { regions, more_regions, load } = this.snapshot;
    const y = this.#row(
      "Regions",
      height,
      ["good", "■ takes writes"],
      ["bad", "■ takes none"],
      ["muted", "□ none tried"],
    );
    const lane = height / regions.length;
    if (lane < 10)
      this.#label(
        more_regions ? `${regions.length}/${regions.length + more_regions}` : `all ${regions.length}`,
        y + height / 2,
      );
    for (const [place, { id, writes }] of regions.entries()) {
      const [top, bottom] = [place, place + 1].map((edge) => Math.round(y + edge * lane));
      if (lane >= 10) this.#label(id ? `${id}` : "?", y + (place + 0.5) * lane);
      for (const { 0: run, index } of writes.matchAll(/\++|-+/g)) {
        this.#paint.use(run[0] === "+" ? "good" : "bad", run[0] === "+" ? 0.35 : 1);
        const begin = load.first + index;
        this.#column(begin, begin + run.length, top, Math.max(bottom - top - (lane > 5 ? 2 : 0), 1));
      }
    }
  }

  /** @param {Live.Snapshot["series"]} series of one measure @param {number} height */
  #drawSeries(series, height) {
    const { now } = this.snapshot;
    const measure = measureOf(series[0]);
    const servers = series.map(({ node, points }) => /** @type {[string, Level[]]} */ ([node, levelsOf(points, now)]));
    const { shown, top, remark } = chooseServers(measure, servers, MOST_SERVERS);
    const lane = height / shown.length;
    let y = this.#row(measure.title, height, ["muted", remark]);
    for (const [node, levels] of shown) {
      this.#label(node || "machine", y + lane / 2);
      drawLevels(this.#paint, { node, measure, top, levels, y, height: lane - 1 }, this);
      const age = now - (levels.at(-1)?.[0] ?? now);
      const place = /** @type {const} */ ({ align: "right", size: SIZE - 1, weight: 650 });
      if (age > OLD_MEASURE_S)
        this.#paint.use("unsure").write(`${lapse(age)} old`, this.x(now) - 2, y + lane / 2, place);
      y += lane;
    }
  }
}
