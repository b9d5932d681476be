// The chart with what surrounds it: the figures of the last second, the choice of a measure, and the tip.

import { clamp, duration, field, part } from "../../timeline/scripts/text.js";
import { LiveChart, measureOf } from "./chart.js";
import { clock, fill, OLD_MEASURE_S, pair } from "./dom.js";

const TIP_ITEMS = 8; // of each sort

/** @type {LiveChart | undefined} */
let chart;
/** The second that the user reads. @type {number | null} */
let cursor = null;

/** @param {number | null | undefined} ms */
const latency = (ms) => (typeof ms === "number" ? duration(ms * 1e6) : "–");

/** @param {Live.Snapshot} snapshot */
export function showTimeline(snapshot) {
  const titles = new Map(snapshot.series.map((series) => [series.measure, measureOf(series).title]));
  const { value } = field("measure");
  fill("measure", ...[...titles].map(([name, title]) => new Option(title, name)));
  if (titles.size) field("measure").value = [value, "leaders", ...titles.keys()].find((name) => titles.has(name)) ?? "";
  part("series").hidden = !titles.size;
  showFigures(snapshot);
  chart = new LiveChart(snapshot, cursor);
  part("tip").hidden = cursor === null;
  if (cursor === null) return;
  fill("tip", describeSecond(snapshot, cursor));
  const [x, width] = [chart.x(cursor), part("tip").offsetWidth];
  part("tip").style.left = `${Math.max(x + width + 14 > chart.width ? x - width - 12 : x + 14, 0)}px`;
}

/** @param {Live.Snapshot} snapshot */
function showFigures({ load, now, regions, more_regions }) {
  const last = Math.min(load.ok.length, Math.floor(now) - load.first) - 1; // the last whole second
  const [ok, failed, info] = [load.ok, load.failed, load.info].map(
    (counts) => counts[last]?.toLocaleString("en") ?? "–",
  );
  const stuck = regions.filter(({ writes }) => writes.lastIndexOf("-") > writes.lastIndexOf("+")).length;
  const share = `${stuck}${more_regions && stuck === regions.length ? "+" : ""} of ${regions.length + more_regions}`;
  fill(
    "figures",
    pair("succeeded/s", ok),
    pair("failed/s", failed, load.failed[last] ? "x-fail" : ""),
    pair("in doubt/s", info, load.info[last] ? "x-info" : ""),
    pair("p99 of successes", latency(load.p99_ms[last])),
    regions.length > 0 && pair("regions take no writes", share, stuck ? "is-bad" : ""),
  );
}

/** @param {Live.Snapshot} snapshot @param {number} second */
function describeSecond({ load, faults, marks, regions, series, now }, second) {
  const place = second - load.first;
  const counts = `${load.ok[place]} succeeded, ${load.failed[place]} failed, ${load.info[place]} in doubt`;
  const stuck = regions.filter(({ writes }) => writes[place] === "-");
  const values = series
    .filter(({ measure }) => measure === field("measure").value)
    .flatMap((one) => {
      const point = one.points.findLast(([time]) => time < second + 1 && time >= second - OLD_MEASURE_S);
      return point ? [`${one.node} ${measureOf(one).say(point[1])}`.trim()] : [];
    });
  const few = (/** @type {string[]} */ texts) =>
    texts.length > TIP_ITEMS ? [...texts.slice(0, TIP_ITEMS), "…"] : texts;
  return [
    `${clock(second)}: ${place in load.ok ? `${counts}; p99 ${latency(load.p99_ms[place])}` : "not measured"}`,
    ...few(faults.filter(({ start, end }) => start < second + 1 && (end ?? now) >= second).map(({ title }) => title)),
    ...few(marks.filter(({ time }) => Math.abs(time - second - 0.5) <= 1.5).map(({ text }) => `◆ ${text}`)),
    stuck.length ? `No writes in the regions ${few(stuck.map(({ id }) => `${id || "?"}`)).join(", ")}` : "",
    values.join(", "),
  ]
    .filter(Boolean)
    .join("\n");
}

/** Let the pointer and the arrow keys read the chart. */
export function listenToTimeline() {
  /** @param {number | null} time */
  function read(time) {
    if (!chart) return;
    cursor = time === null ? null : Math.floor(clamp(time, chart.view.from, chart.snapshot.now));
    showTimeline(chart.snapshot);
  }

  const canvas = part("chart");
  for (const name of /** @type {const} */ (["pointermove", "pointerdown"]))
    canvas.addEventListener(
      name,
      ({ offsetX }) => chart && read(chart.view.from + (offsetX - chart.left) / chart.scale),
    );
  canvas.addEventListener("pointerleave", ({ pointerType }) => pointerType === "mouse" && read(null));
  canvas.addEventListener("blur", () => read(null));
  canvas.addEventListener("keydown", (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (event.key === "Escape") read(null);
    if (!step || !chart) return;
    event.preventDefault();
    read((cursor ?? chart.snapshot.now) + step * (event.shiftKey ? 10 : 1));
  });
  part("measure").addEventListener("change", () => read(null));
}
