// The measured series of the servers and the machine: a strip for each, in which a gap stays empty.

import { byName } from "./text.js";

/** @import { Chart } from "./draw.js" */
/** @import { Painter } from "./paint.js" */

const MEBIBYTE = 2 ** 20;

/** @param {number} value */
const wholeNumber = (value) => Math.round(value).toLocaleString("en");

/** @type {Record<string, Measure>} */
export const MEASURES = {
  busy: { title: "Machine's CPU", least: 1, alarm: 0.901, say: (share) => `${Math.round(share * 100)} %` },
  leaders: { title: "Regions led", least: 1, say: wholeNumber },
  lag: { title: "Lag", least: 100, say: (entries) => `${wholeNumber(entries)} entries` },
  slow: { title: "Slow score", least: 100, alarm: 80, say: wholeNumber },
  cpu: { title: "CPU", least: 0.1, say: (cores) => `${cores.toFixed(2)} cores` },
  memory: { title: "Memory", least: MEBIBYTE, say: (bytes) => `${wholeNumber(bytes / MEBIBYTE)} MiB` },
};

/** Return the lowest and the highest value. @param {Level[]} levels */
function rangeOf(levels) {
  const values = levels.map((level) => level[2]);
  return [values.reduce((a, b) => Math.min(a, b), values[0]), values.reduce((a, b) => Math.max(a, b), 0)];
}

/**
 * Choose the servers whose values changed most. Return them with the `top` of their shared scale, and a `remark` on both.
 * @param {Measure} measure @param {[string, Level[]][]} servers @param {number} most
 */
export function chooseServers(measure, servers, most) {
  const ranked = servers
    .map((server) => ({ server, range: rangeOf(server[1]) }))
    .sort((a, b) => b.range[1] - b.range[0] - (a.range[1] - a.range[0]))
    .slice(0, most);
  const shown = ranked.map(({ server }) => server).sort(([a], [b]) => byName(a, b));
  const top = Math.max(measure.least, ...ranked.map(({ range }) => range[1]));
  const choice = shown.length < servers.length ? `; the ${shown.length} of ${servers.length} that changed most` : "";
  return { shown, top, remark: `0 to ${measure.say(top)}${choice}` };
}

/** Draw all strips. The faults of a strip's node shade it. @param {Painter} paint @param {Chart} chart */
export function drawStrips(paint, chart) {
  for (const strip of chart.layout.strips) {
    paint.use("fault", 0.2);
    for (const fault of chart.data.index.faults) {
      if (fault.lasting && !fault.failed && fault.nodes.includes(strip.node))
        paint.fill(chart.x(fault.begin), strip.y, chart.x(fault.end) - chart.x(fault.begin), strip.height);
    }
    drawLevels(paint, strip, chart);
  }
}

/**
 * Draw each value as a column. Zero is a thin line.
 * @param {Painter} paint @param {Strip} strip
 * @param {{view: Pick<View, "from" | "to">, x(time: number): number}} chart
 */
export function drawLevels(paint, { measure, top, levels, y, height }, chart) {
  for (const [begin, end, value] of levels) {
    if (end < chart.view.from || begin > chart.view.to) continue;
    const [left, right] = [begin, end].map((time) => Math.round(chart.x(time)));
    const column = Math.max((value / top) * (height - 2), 1);
    paint.use(value >= (measure.alarm ?? Number.POSITIVE_INFINITY) ? "bad" : "ok", 0.7);
    paint.fill(left, y + height - column, Math.max(right - left, 1), column);
  }
}

/** Say what a strip shows at a point; nothing if no strip is there. @param {Chart} chart @param {number} x @param {number} y */
export function describeStrip(chart, x, y) {
  const strip = chart.layout.strips.find((strip) => y >= strip.y && y < strip.y + strip.height);
  if (!strip || x < chart.layout.left) return "";
  const level = strip.levels.find(([begin, end]) => x >= chart.x(begin) && x <= chart.x(end));
  const value = level ? `${strip.measure.say(level[2])}, ${chart.data.period(level[0], level[1])}` : "not measured";
  return `${strip.measure.title}${strip.node && ` of ${strip.node}`}: ${value}`;
}

/**
 * Return the title of each measure with its values at a time, for readers without a pointer.
 * @param {Servers} servers @param {number} time @returns {[title: string, values: string][]}
 */
export function valuesAt({ busy, measures }, time) {
  /** @type {Servers["measures"]} */
  const all = [["busy", [["", busy]]], ...measures];
  return all.map(([name, nodes]) => {
    const values = nodes.flatMap(([node, levels]) => {
      const level = levels.find(([begin, end]) => begin <= time && time <= end);
      return level ? [`${node && `${node}: `}${MEASURES[name].say(level[2])}`] : [];
    });
    return [MEASURES[name].title, values.sort(byName).join("; ")];
  });
}
