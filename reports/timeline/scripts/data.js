// The history in the page. Only the index is unpacked at the start; other blocks follow when they are needed.

import { byName, OUTCOMES, SECOND } from "./text.js";

export const REQUEST_MARK = 1;
export const RAFT_MARK = 2;

/** @param {string} line */
function unpack(line) {
  const text = atob(line);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate"))).json();
}

/** @param {number[]} steps */
function runningTotals(steps, start = 0) {
  let total = start;
  return steps.map((step) => {
    total += step;
    return total;
  });
}

/** @param {[OperationBlock, KeyBlock]} blocks @returns {Details[]} */
function readOperations([{ labels, titles, errors, traces, hits, shapes, shapeOf, columns }, { keyCounts, keys }]) {
  const cursors = new Map(columns.map(([name, first, values]) => [name, { integer: BigInt(first), values, at: 0 }]));
  /** @param {string} name @returns {[string, string]} */
  function nextField(name) {
    const cursor = cursors.get(name);
    const value = cursor?.values[cursor.at++] ?? "";
    if (!cursor || typeof value === "string") return [name, String(value)];
    cursor.integer += BigInt(value);
    return [name, String(cursor.integer)];
  }
  return labels.map((label, at) => ({
    label,
    title: titles[at],
    error: errors[at],
    trace: traces[at],
    keyCount: keyCounts[at],
    keys: keys[at],
    fields: shapes[shapeOf[at]].map(nextField),
    hits: hits[at],
  }));
}

/** @param {PackedLife} packed @returns {Life} */
function readLife([order, texts, places, writers, readers]) {
  let base = 0;
  const versions = writers.map((step, row) => {
    base += step ?? 0;
    const writer = step === null ? -1 : base;
    return { text: texts[row], place: places[row], writer, readers: runningTotals(readers[row], base) };
  });
  return { order, versions };
}

/** Add the full reads that saw the same version as the one before. @param {Life} life @param {number[]} fullReads */
function addRepeatedReads({ versions }, fullReads) {
  const listedIn = new Map(versions.flatMap(({ readers }) => readers.map((op) => [op, readers])));
  /** @type {number[] | undefined} */
  let current;
  for (const op of fullReads) {
    if (listedIn.has(op)) current = listedIn.get(op);
    else current?.push(op);
  }
  for (const { readers } of versions) readers.sort((a, b) => a - b);
}

/** @param {string} text the lines that payload.py wrote */
export async function loadData(text) {
  const lines = text.split("\n");
  return new Data(await unpack(lines[0]), lines.slice(1));
}

export class Data {
  /** @type {Map<number, Promise<unknown>>} */
  #blocks = new Map();
  /** @type {Map<number, Details[]>} */
  #ready = new Map();
  /** @type {Map<number, Life>} */
  #lives = new Map();
  #lines;
  #detailBlocks;

  /** @param {Index} index @param {string[]} lines */
  constructor(index, lines) {
    this.index = index;
    this.#lines = lines;
    /** The index of each operation in the history, as the rest of the page numbers it. */
    this.number = runningTotals(index.indexSteps);
    this.begin = runningTotals(index.beginSteps);
    this.end = index.length.map((length, op) => (length < 0 ? index.end : this.begin[op] + length));
    this.fullReads = runningTotals(index.fullReadSteps);
    this.size = this.begin.length;
    this.#detailBlocks = Math.ceil(this.size / index.blockOps);
    this.proved = new Set([...index.proofs, ...index.incidents].flatMap((found) => found.ops));
    this.recordsNodes = index.stores.some((nodes) => nodes.length > 0);
    const leaders = index.leaders.flatMap((group) => group.terms.map((term) => term[2]));
    const targets = index.faults.flatMap((fault) => fault.nodes);
    const measured = index.servers.measures.flatMap(([, servers]) => servers.map(([node]) => node));
    this.nodes = [...new Set([...index.stores.flat(), ...targets, ...leaders, ...measured])].sort(byName);
    this.fastest = index.length.reduce((least, length) => (length > 0 ? Math.min(least, length) : least), index.end);
    this.slowest = index.length.reduce((most, length) => Math.max(most, length), this.fastest);
  }

  /** @param {number} number */
  #block(number) {
    if (!this.#blocks.has(number)) {
      const line = this.#lines[number];
      this.#blocks.set(number, number < this.#detailBlocks ? Promise.all(line.split(" ").map(unpack)) : unpack(line));
    }
    return this.#blocks.get(number);
  }

  /** @param {number} op */
  async details(op) {
    const number = Math.floor(op / this.index.blockOps);
    const packed = /** @type {[OperationBlock, KeyBlock]} */ (await this.#block(number));
    const block = this.#ready.get(number) ?? readOperations(packed);
    this.#ready.set(number, block);
    return block[op % this.index.blockOps];
  }

  /** Return the details if they are unpacked already. @param {number} op */
  peek(op) {
    return this.#ready.get(Math.floor(op / this.index.blockOps))?.[op % this.index.blockOps];
  }

  /** @param {number} key @returns {Promise<Life>} */
  async life(key) {
    const known = this.#lives.get(key);
    if (known) return known;
    const number = this.index.firstKeys.findLastIndex((first) => first <= key);
    const block = /** @type {PackedLife[]} */ (await this.#block(this.#detailBlocks + number));
    const life = readLife(block[key - this.index.firstKeys[number]]);
    addRepeatedReads(life, this.fullReads);
    this.#lives.set(key, life);
    return life;
  }

  /** Return what the nodes logged in one second, or null if the page does not have it. @param {number} second */
  async logs(second) {
    const number = this.index.logSeconds.indexOf(second);
    if (number < 0) return null;
    return /** @type {LogBlock} */ (await this.#block(this.#detailBlocks + this.index.firstKeys.length + number));
  }

  /** Return the key that a reader means: the page calls the key 1 "account 1" or "key 1". @param {string} text */
  keyOf(text) {
    const bare = text.replace(/^(account|key)\s+/i, "");
    return !this.index.keys.includes(text) && this.index.keys.includes(bare) ? bare : text;
  }

  /** Return 1 for each operation that passes the filters, and 0 for the others. @param {View} view */
  async filter(view) {
    const { index } = this;
    const passes = new Uint8Array(this.size).fill(view.key ? 0 : 1);
    const key = index.keys.indexOf(view.key);
    for (const { writer, readers } of key < 0 ? [] : (await this.life(key)).versions) {
      if (writer >= 0) passes[writer] = 1;
      for (const op of readers) passes[op] = 1;
    }
    const process = index.processes.indexOf(view.process);
    const outcome = OUTCOMES.indexOf(view.outcome);
    const atNode = index.stores.map((nodes) => !view.node || !this.recordsNodes || nodes.includes(view.node));
    for (let op = 0; op < this.size; op++) {
      if (view.process && index.process[op] !== process) passes[op] = 0;
      if (view.outcome && index.outcome[op] !== outcome) passes[op] = 0;
      if (!atNode[index.store[op]]) passes[op] = 0;
    }
    return passes;
  }

  /** Return the times of which the timeline lacks operations. */
  gaps() {
    const { windows, end } = this.index;
    if (!windows) return [];
    const edges = [0, ...windows.flat(), end];
    return [...windows, null].map((_, gap) => edges.slice(2 * gap, 2 * gap + 2)).filter(([from, to]) => to > from);
  }

  /** Return the proof to draw: the first one that has the operation, or else the first of all. @param {number} op */
  proofOf(op) {
    const { proofs } = this.index;
    return proofs.find((proof) => proof.ops.includes(op)) ?? proofs.at(0);
  }

  /** Return when these operations ran. One of unknown outcome may last far longer than it matters. @param {number[]} ops */
  spanOf(ops) {
    const ends = ops.map((op) => (this.index.outcome[op] === 2 && ops.length > 1 ? this.begin[op] : this.end[op]));
    return /** @type {Span} */ ([Math.min(...ops.map((op) => this.begin[op])), Math.max(...ends)]);
  }

  /** Return a time as the history has it, with all digits that `places` allows. @param {number} time */
  instant(time, places = 3) {
    if (!this.index.timed) return `entry ${Math.round(time)}`;
    if (time < 0) return `${(time / SECOND).toFixed(places)} s`;
    const unit = 10n ** BigInt(9 - places);
    const units = (BigInt(this.index.origin) + BigInt(Math.round(time)) + unit / 2n) / unit;
    const digits = String(units).padStart(places + 1, "0");
    return `${digits.slice(0, -places)}.${digits.slice(-places)} s`;
  }

  /** @param {number} begin @param {number} end */
  period(begin, end) {
    const places = end - begin < 5e6 && end > begin ? 6 : 3;
    return `${this.instant(begin, places).replace(" s", "")} to ${this.instant(end, places).replace("entry ", "")}`;
  }
}
