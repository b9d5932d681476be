// Arranges the rows of the chart from top to bottom: incidents, clients, faults of each node, the machine, PD's
// view, leaders, latency, and the series of the servers.

import { spanOfIncident } from "./address.js";
import { chooseServers, MEASURES } from "./series.js";
import { byName, clamp } from "./text.js";

/** @import { Data } from "./data.js" */

export const AXIS_HEIGHT = 22;
const HEADING_HEIGHT = 19;
const ROW_HEIGHT = 15;
const STRIP_HEIGHT = 16;
const MACHINE_HEIGHT = 24;
const FAULT_ROWS = 24;
const MOST_STRIPS = 8; // of one measure
const LEVELS = 3; // of bands that overlap in one row
const HUES = [210, 150, 275, 45, 185, 325, 95, 240];
const NARROW = 480; // a chart below this width has less room for the names of rows
const LONGEST_ROW_NAME = 10; // characters that fit beside a wide chart
const NO_NODE = "cluster";

/** @param {Data} data @param {Fault} fault */
export function describeFault(data, fault) {
  const when = fault.lasting ? data.period(fault.begin, fault.end) : data.instant(fault.begin);
  return `${fault.kind}${fault.nodes.length ? ` of ${fault.nodes.join(", ")}` : ""}, ${when}`;
}

/** Shorten the name of a server at its start, because addresses and pods differ at their end. @param {string} node */
function rowName(node) {
  return node.length > LONGEST_ROW_NAME ? `…${node.slice(2 - LONGEST_ROW_NAME)}` : node;
}

/** Return a colour by the position of a name among all. @param {string[]} names @param {string} name */
function colourAmong(names, name) {
  return `hsl(${HUES[names.indexOf(name) % HUES.length]} 55% 52%)`;
}

/** Where everything is in the chart, in CSS pixels. */
export class Layout {
  height = AXIS_HEIGHT;
  /** @type {{text: string, remark: string, y: number}[]} */
  headings = [];
  /** @type {{text: string, y: number, height: number}[]} */
  rows = [];
  /** @type {(Band & {y: number, height: number})[]} */
  bands = [];
  /** @type {Strip[]} */
  strips = [];
  /** The top of each lane of clients; undefined if the filter hides it. @type {(number | undefined)[]} */
  laneTop = [];
  laneHeight = 0;

  /** @param {Data} data @param {View} view @param {number} width */
  constructor(data, view, width) {
    this.data = data;
    this.width = width;
    this.left = width < NARROW ? 58 : 72;
    this.#addIncidents();
    this.#addDrillRows();
    for (const [name, terms] of data.index.ownRows) {
      this.#addTerms(name, terms, (word, period) => ({ tip: `The ${name}: ${word}, ${period}`, colour: "info" }));
    }
    this.#addLabMarks();
    this.#addClients(view.process);
    this.#addFaults(view.node);
    this.#addMachine();
    this.#addViews(view.node);
    this.#addStates();
    this.#addLeaders(view.node);
    if (data.index.timed && data.size) {
      this.#addHeading("Latency");
      this.latency = { y: this.height, height: 64 };
      this.height += 64;
    }
    this.#addMeasures(view.node);
    this.height += this.strips.length ? AXIS_HEIGHT : 4;
  }

  /** @param {string} text */
  #addHeading(text, remark = "") {
    this.headings.push({ text, remark, y: this.height + 3 });
    this.height += HEADING_HEIGHT;
  }

  /** @param {string} text @param {number} height */
  #addRow(text, height) {
    this.rows.push({ text, y: this.height, height });
    this.height += height;
  }

  /** Add a row of bands. Those that overlap go below each other. @param {string} text @param {Band[]} bands by their start */
  #addBands(text, bands) {
    const busyUntil = [Number.NEGATIVE_INFINITY];
    for (const band of bands) {
      let level = band.form === "point" ? 0 : busyUntil.findIndex((until) => until <= band.begin);
      if (level < 0) level = busyUntil.length < LEVELS ? busyUntil.length : busyUntil.indexOf(Math.min(...busyUntil));
      if (band.form !== "point") busyUntil[level] = band.end;
      this.bands.push({ ...band, y: this.height + level * (ROW_HEIGHT - 1) + 1, height: ROW_HEIGHT - 2 });
    }
    this.#addRow(text, busyUntil.length * (ROW_HEIGHT - 1) + 1);
  }

  /**
   * Add a row with a band for each term.
   * @param {string} text @param {Term[]} terms
   * @param {(word: string, period: string) => Pick<Band, "tip" | "colour" | "faded">} describe
   */
  #addTerms(text, terms, describe) {
    const bands = terms.map(([begin, end, word]) => ({
      begin,
      end,
      text: word,
      ...describe(word, this.data.period(begin, end)),
    }));
    this.#addBands(text, bands);
  }

  /** @param {string} text @param {Omit<Strip, "y">} strip */
  #addStrip(text, strip) {
    this.strips.push({ ...strip, y: this.height });
    this.#addRow(text, strip.height);
  }

  #addIncidents() {
    const { incidents, serverAnomalies } = this.data.index;
    const spans = incidents.flatMap((incident) => {
      const span = spanOfIncident(this.data, incident);
      return span ? [/** @type {const} */ ([...span, incident.kind, incident.sentence])] : [];
    });
    /** @type {Band[]} */
    const bands = [...spans, ...serverAnomalies].map(([begin, end, text, tip]) => {
      return { begin, end, text, tip, colour: "bad", form: begin < end ? undefined : "point" };
    });
    bands.sort((a, b) => a.begin - b.begin);
    if (bands.length) this.#addBands("incidents", bands);
  }

  #addDrillRows() {
    const { drillRows, labMarks } = this.data.index;
    if (!drillRows.length) return;
    const isLab = labMarks.some(([, kind]) => kind !== "load exit");
    const [row, subject] = isLab ? ["costs", "The row of the costs"] : ["drill", "The drill's row"];
    this.#addTerms(row, drillRows, (name, period) => ({
      tip: `${subject}, with its recovery: ${name}, ${period}`,
      colour: "info",
    }));
  }

  #addLabMarks() {
    for (const kind of ["note", "rate", "load exit"]) {
      const marks = this.data.index.labMarks.filter((mark) => mark[1] === kind);
      /** @type {Band[]} */
      const bands = marks.map(([time, , text]) => {
        const tip = `${this.data.instant(time)}: ${text}`;
        return { begin: time, end: time, text, tip, colour: "info", form: "point" };
      });
      if (bands.length) this.#addBands(`${kind}s`, bands);
    }
  }

  /** @param {string} process the filter */
  #addClients(process) {
    const { lanes, laneOf, processes } = this.data.index;
    const only = process ? laneOf[processes.indexOf(process)] : undefined;
    const shown = only === undefined ? [...lanes.keys()] : [only];
    if (!shown.length) return;
    this.#addHeading("Clients");
    this.laneHeight = clamp(Math.floor(190 / shown.length), shown.length > 32 ? 4 : 12, 28);
    for (const lane of shown) {
      this.laneTop[lane] = this.height;
      if (this.laneHeight >= 12) this.#addRow(lanes[lane], this.laneHeight);
      else this.height += this.laneHeight;
    }
  }

  /** @param {string} chosen the node of the filter */
  #addFaults(chosen) {
    const { faults } = this.data.index;
    /** @type {Map<string, Band[]>} */
    const ofNode = new Map();
    const named = [...new Set(faults.flatMap((fault) => fault.nodes))].sort(byName);
    const own = new Set(chosen ? [chosen] : named.slice(0, FAULT_ROWS));
    for (const fault of faults) {
      const nodes = fault.nodes.filter((node) => !chosen || own.has(node));
      const rows = fault.nodes.length ? nodes.map((node) => (own.has(node) ? node : "others")) : [NO_NODE];
      for (const row of new Set(rows)) {
        if (!ofNode.has(row)) ofNode.set(row, []);
        ofNode.get(row)?.push({
          begin: fault.begin,
          end: fault.lasting ? fault.end : fault.begin,
          text: fault.failed ? `${fault.kind} (failed)` : fault.kind,
          tip: `${describeFault(this.data, fault)}\n${fault.remark}`.trim(),
          colour: "fault",
          form: !fault.lasting ? "point" : fault.failed ? "hollow" : undefined,
          faded: fault.failed,
        });
      }
    }
    if (ofNode.size) this.#addHeading("Faults");
    for (const [node, bands] of [...ofNode].sort(([a], [b]) => byName(a, b))) this.#addBands(node, bands);
  }

  #addMachine() {
    const { busy, overloads } = this.data.index.servers;
    if (!busy.length) return;
    this.#addHeading("Machine", "of the harness; red above 90 % of its CPU");
    this.#addStrip("CPU", { node: "", measure: MEASURES.busy, top: 1, levels: busy, height: MACHINE_HEIGHT });
    if (!overloads.length) return;
    this.#addTerms("", overloads, (word, period) => ({ tip: `The machine: ${word}, ${period}`, colour: "bad" }));
  }

  /** Give a row to each store that was not always up, and one to all others. @param {string} chosen the node of the filter */
  #addViews(chosen) {
    const views = this.data.index.servers.views.filter(([store]) => !chosen || store === chosen);
    if (!views.length) return;
    const own = views.filter(([, terms]) => chosen || terms.some((term) => term[2] !== "Up"));
    const usual = views.find((store) => !own.includes(store));
    /** @type {(row: string, subject: string, terms: Term[]) => void} */
    const add = (row, subject, terms) =>
      this.#addTerms(row, terms, (word, period) => ({
        tip: `${subject}: ${word}, ${period}`,
        colour: word === "Up" ? "good" : word.includes("evicted") ? "bad" : "fail",
      }));
    this.#addHeading("PD's view of the stores");
    for (const [store, terms] of own.sort(([a], [b]) => byName(a, b))) add(rowName(store), store, terms);
    if (usual) add(own.length ? "others" : "all", "These stores", usual[1]);
  }

  #addStates() {
    const { index } = this.data;
    const states = index.states.length ? index.states : index.servers.syncStates;
    if (!states.length) return;
    const names = [...new Set(states.map((term) => term[2]))];
    this.#addHeading("DR Auto-Sync");
    this.#addTerms("PD", states, (state, period) => ({
      tip: `PD was in the state ${state}, ${period}`,
      colour: colourAmong(names, state),
    }));
  }

  /** @param {string} chosen the node of the filter */
  #addLeaders(chosen) {
    const { leaders, servers } = this.data.index;
    const groups = leaders.length || !servers.pdLeaders.length ? leaders : [{ group: "PD", terms: servers.pdLeaders }];
    if (groups.length) this.#addHeading("Leaders");
    for (const { group, terms } of groups) {
      const isTight = this.width < NARROW || group.length > LONGEST_ROW_NAME;
      this.#addTerms(isTight ? group.replace("region ", "r") : group, terms, (node, period) => ({
        tip: `${node} led ${group}, ${period}${leaders.length ? "\nLeaders are recorded once a second." : ""}`,
        colour: colourAmong(this.data.nodes, node),
        faded: Boolean(chosen) && node !== chosen,
      }));
    }
  }

  /** @param {string} chosen the node of the filter */
  #addMeasures(chosen) {
    const height = chosen ? 2 * STRIP_HEIGHT : STRIP_HEIGHT;
    for (const [name, all] of this.data.index.servers.measures) {
      const servers = all.filter(([node]) => !chosen || node === chosen);
      if (!servers.length) continue;
      const measure = MEASURES[name];
      const { shown, top, remark } = chooseServers(measure, servers, MOST_STRIPS);
      this.#addHeading(measure.title, remark);
      for (const [node, levels] of shown) this.#addStrip(rowName(node), { node, measure, top, levels, height });
    }
  }
}
