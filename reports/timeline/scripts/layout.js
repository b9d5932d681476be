// Arranges the rows of the chart from top to bottom: incidents, clients, faults of each node, the machine, PD's
// view, leaders, latency, and the series of the servers.

import { spanOfIncident } from "./address.js";
import { chooseServers, MEASURES, rangeOf } from "./series.js";
import { byName, clamp } from "./text.js";

/** @import { Data } from "./data.js" */

export const AXIS_HEIGHT = 22;
const HEADING_HEIGHT = 19;
const ROW_HEIGHT = 15;
const STRIP_HEIGHT = 16;
const MACHINE_HEIGHT = 24;
const FAULT_ROWS = 24;
const LEVELS = 3; // of bands that overlap in one row
const HUES = [210, 150, 275, 45, 185, 325, 95, 240];
const NARROW = 480; // a chart below this width has less room for the names of rows
const LONGEST_ROW_NAME = 10; // characters that fit beside a wide chart
const NO_NODE = "cluster";

/** @param {Data} data @param {View} view @param {number} width @returns {Layout} */
export function arrange(data, view, width) {
  /** @type {Layout} */
  const layout = {
    width,
    height: AXIS_HEIGHT,
    left: width < NARROW ? 58 : 72,
    headings: [],
    rows: [],
    bands: [],
    strips: [],
    laneTop: [],
    laneHeight: 0,
    latency: null,
  };
  addIncidents(layout, data);
  addDrillRows(layout, data);
  addLabMarks(layout, data);
  addClients(layout, data, view);
  addFaults(layout, data, view);
  addMachine(layout, data);
  addViews(layout, data, view);
  addStates(layout, data);
  addLeaders(layout, data, view);
  if (data.index.timed && data.size) {
    addHeading(layout, "Latency");
    layout.latency = { y: layout.height, height: 64 };
    layout.height += 64;
  }
  addMeasures(layout, data, view);
  layout.height += layout.strips.length ? AXIS_HEIGHT : 4;
  return layout;
}

/** @param {Layout} layout @param {string} text */
function addHeading(layout, text, remark = "") {
  layout.headings.push({ text, remark, y: layout.height + 3 });
  layout.height += HEADING_HEIGHT;
}

/**
 * Add a row of bands. Those that overlap go below each other.
 * @param {Layout} layout
 * @param {string} text
 * @param {Omit<Band, "y" | "height">[]} bands in the order of their start
 */
function addRow(layout, text, bands) {
  const busyUntil = [Number.NEGATIVE_INFINITY];
  for (const band of bands) {
    let level = band.form === "point" ? 0 : busyUntil.findIndex((until) => until <= band.begin);
    if (level < 0) level = busyUntil.length < LEVELS ? busyUntil.length : busyUntil.indexOf(Math.min(...busyUntil));
    if (band.form !== "point") busyUntil[level] = band.end;
    layout.bands.push({ ...band, y: layout.height + level * (ROW_HEIGHT - 1) + 1, height: ROW_HEIGHT - 2 });
  }
  const height = busyUntil.length * (ROW_HEIGHT - 1) + 1;
  layout.rows.push({ text, y: layout.height, height });
  layout.height += height;
}

/** @param {Layout} layout @param {Data} data */
function addIncidents(layout, data) {
  const incidents = data.index.incidents.flatMap((incident) => {
    const span = spanOfIncident(data, incident);
    return span ? [/** @type {const} */ ([...span, incident.kind, incident.sentence])] : [];
  });
  const bands = [...incidents, ...data.index.serverAnomalies].map(([begin, end, text, tip]) => {
    const form = /** @type {Band["form"]} */ (begin < end ? "solid" : "point");
    return { begin, end, text, tip, colour: "bad", form, faded: false };
  });
  bands.sort((a, b) => a.begin - b.begin);
  if (bands.length) addRow(layout, "incidents", bands);
}

/** @param {Layout} layout @param {Data} data @param {View} view */
function addClients(layout, data, view) {
  const { lanes, laneOf, processes } = data.index;
  const only = view.process ? laneOf[processes.indexOf(view.process)] : undefined;
  const shown = only === undefined ? [...lanes.keys()] : [only];
  if (!shown.length) return;
  addHeading(layout, "Clients");
  layout.laneHeight = clamp(Math.floor(190 / shown.length), shown.length > 32 ? 4 : 12, 28);
  for (const lane of shown) {
    layout.laneTop[lane] = layout.height;
    if (layout.laneHeight >= 12) layout.rows.push({ text: lanes[lane], y: layout.height, height: layout.laneHeight });
    layout.height += layout.laneHeight;
  }
}

/** @param {Data} data @param {Fault} fault */
export function describeFault(data, fault) {
  const when = fault.lasting ? data.period(fault.begin, fault.end) : data.instant(fault.begin);
  return `${fault.kind}${fault.nodes.length ? ` of ${fault.nodes.join(", ")}` : ""}, ${when}`;
}

/** @param {Layout} layout @param {Data} data @param {View} view */
function addFaults(layout, data, view) {
  /** @type {Map<string, Omit<Band, "y" | "height">[]>} */
  const ofNode = new Map();
  const named = [...new Set(data.index.faults.flatMap((fault) => fault.nodes))].sort(byName);
  const own = new Set(view.node ? [view.node] : named.slice(0, FAULT_ROWS));
  for (const fault of data.index.faults) {
    const nodes = fault.nodes.filter((node) => !view.node || own.has(node));
    const rows = fault.nodes.length ? nodes.map((node) => (own.has(node) ? node : "others")) : [NO_NODE];
    for (const row of new Set(rows)) {
      if (!ofNode.has(row)) ofNode.set(row, []);
      ofNode.get(row)?.push({
        begin: fault.begin,
        end: fault.lasting ? fault.end : fault.begin,
        text: fault.failed ? `${fault.kind} (failed)` : fault.kind,
        tip: `${describeFault(data, fault)}\n${fault.remark}`.trim(),
        colour: "fault",
        form: !fault.lasting ? "point" : fault.failed ? "hollow" : "solid",
        faded: fault.failed,
      });
    }
  }
  if (ofNode.size) addHeading(layout, "Faults");
  for (const [node, bands] of [...ofNode].sort(([a], [b]) => byName(a, b))) addRow(layout, node, bands);
}

/** @param {Layout} layout @param {Data} data */
function addStates(layout, data) {
  const states = data.index.states.length ? data.index.states : data.index.servers.syncStates;
  if (!states.length) return;
  const names = [...new Set(states.map((each) => each[2]))];
  const bands = states.map(([begin, end, state]) => ({
    begin,
    end,
    text: state,
    tip: `PD was in the state ${state}, ${data.period(begin, end)}`,
    colour: `hsl(${HUES[names.indexOf(state) % HUES.length]} 55% 52%)`,
    form: /** @type {const} */ ("solid"),
    faded: false,
  }));
  addHeading(layout, "DR Auto-Sync");
  addRow(layout, "PD", bands);
}

/** @param {Layout} layout @param {Data} data @param {View} view */
function addLeaders(layout, data, view) {
  const { leaders, servers } = data.index;
  const groups = leaders.length || !servers.pdLeaders.length ? leaders : [{ group: "PD", terms: servers.pdLeaders }];
  if (groups.length) addHeading(layout, "Leaders");
  for (const { group, terms } of groups) {
    const bands = terms.map(([begin, end, node]) => ({
      begin,
      end,
      text: node,
      tip: `${node} led ${group}, ${data.period(begin, end)}${leaders.length ? "\nLeaders are recorded once a second." : ""}`,
      colour: `hsl(${HUES[data.nodes.indexOf(node) % HUES.length]} 55% 52%)`,
      form: /** @type {const} */ ("solid"),
      faded: Boolean(view.node) && node !== view.node,
    }));
    const isTight = layout.width < NARROW || group.length > LONGEST_ROW_NAME;
    addRow(layout, isTight ? group.replace("region ", "r") : group, bands);
  }
}

/** Shorten the name of a server at its start, because addresses and pods differ at their end. @param {string} node */
function rowName(node) {
  return node.length > LONGEST_ROW_NAME ? `…${node.slice(2 - LONGEST_ROW_NAME)}` : node;
}

/** @param {Data} data @param {Term[]} terms @param {string} subject @param {(word: string) => string} colourOf */
function bandsOf(data, terms, subject, colourOf) {
  return terms.map(([begin, end, text]) => ({
    begin,
    end,
    text,
    tip: `${subject}: ${text}, ${data.period(begin, end)}`,
    colour: colourOf(text),
    form: /** @type {const} */ ("solid"),
    faded: false,
  }));
}

/** @param {Layout} layout @param {Data} data */
function addDrillRows(layout, data) {
  const [row, subject] = data.index.labMarks.length ? ["costs", "The row of the costs"] : ["drill", "The drill's row"];
  const bands = bandsOf(data, data.index.drillRows, `${subject}, with its recovery`, () => "info");
  if (bands.length) addRow(layout, row, bands);
}

/** @param {Layout} layout @param {Data} data */
function addLabMarks(layout, data) {
  for (const kind of ["note", "rate"]) {
    const bands = data.index.labMarks
      .filter((mark) => mark[1] === kind)
      .map(([time, , text]) => ({
        begin: time,
        end: time,
        text,
        tip: `${data.instant(time)}: ${text}`,
        colour: "info",
        form: /** @type {const} */ ("point"),
        faded: false,
      }));
    if (bands.length) addRow(layout, `${kind}s`, bands);
  }
}

/** @param {Layout} layout @param {string} text @param {Omit<Strip, "y">} strip */
function addStrip(layout, text, strip) {
  layout.strips.push({ ...strip, y: layout.height });
  layout.rows.push({ text, y: layout.height, height: strip.height });
  layout.height += strip.height;
}

/** @param {Layout} layout @param {Data} data */
function addMachine(layout, data) {
  const { busy, overloads } = data.index.servers;
  if (!busy.length) return;
  addHeading(layout, "Machine", "of the harness; red above 90 % of its CPU");
  addStrip(layout, "CPU", { node: "", measure: MEASURES.busy, top: 1, levels: busy, height: MACHINE_HEIGHT });
  const bands = bandsOf(data, overloads, "The machine", () => "bad");
  if (bands.length) addRow(layout, "", bands);
}

/** Give a row to each store that was not always up, and one to all others. @param {Layout} layout @param {Data} data @param {View} view */
function addViews(layout, data, view) {
  const views = data.index.servers.views.filter(([store]) => !view.node || store === view.node);
  if (!views.length) return;
  const own = views.filter(([, terms]) => view.node || terms.some((term) => term[2] !== "Up"));
  const usual = views.find((store) => !own.includes(store));
  const colourOf = (/** @type {string} */ word) => (word === "Up" ? "good" : word.includes("evicted") ? "bad" : "fail");
  addHeading(layout, "PD's view of the stores");
  for (const [store, terms] of own.sort(([a], [b]) => byName(a, b)))
    addRow(layout, rowName(store), bandsOf(data, terms, store, colourOf));
  if (usual) addRow(layout, own.length ? "others" : "all", bandsOf(data, usual[1], "These stores", colourOf));
}

/** The strips of a measure share one scale. @param {Layout} layout @param {Data} data @param {View} view */
function addMeasures(layout, data, view) {
  for (const [name, servers] of data.index.servers.measures) {
    const shown = chooseServers(servers, view);
    if (!shown.length) continue;
    const measure = MEASURES[name];
    const top = Math.max(measure.least, ...shown.map(([, levels]) => rangeOf(levels)[1]));
    const choice =
      view.node || shown.length === servers.length
        ? ""
        : `; the ${shown.length} of ${servers.length} that changed most`;
    addHeading(layout, measure.title, `0 to ${measure.say(top)}${choice}`);
    const height = view.node ? 2 * STRIP_HEIGHT : STRIP_HEIGHT;
    for (const [node, levels] of shown) addStrip(layout, rowName(node), { node, measure, top, levels, height });
  }
}
