// The data that payload.py writes, and what the modules pass to each other.
// An "op" is the number of an operation in the timeline, from 0 in the order of the invocations.
// Times are ns since `origin`, or numbers of entries if the history is not `timed`.

/** A child of an element. The helpers skip false, null and undefined. */
type Child = Node | string | false | null | undefined;

type Span = [begin: number, end: number];

interface Fault {
  kind: string;
  begin: number;
  end: number;
  lasting: boolean;
  failed: boolean;
  nodes: string[];
  remark: string;
  /** What the relay did to Raft messages; empty unless the fault can be matched to requests. */
  relayed: string;
}

/** The faults of an operation's requests; and each fault of Raft messages, as a position in `faults`, with a request. */
type Hits = [requests: string[], raft: [fault: number, request: string][]];

interface Incident {
  kind: string;
  sentence: string;
  span: Span | null;
  ops: number[];
  keys: string[];
}

interface Proof {
  title: string;
  ops: number[];
  edges: [source: number, target: number, label: string][];
}

type Level = [begin: number, end: number, value: number];
type Term = [begin: number, end: number, word: string];

/** What real servers and the machine did. Nothing was measured between two spans. */
interface Servers {
  busy: Level[];
  overloads: Term[];
  /** PD's view of each store. */
  views: [store: string, terms: Term[]][];
  pdLeaders: Term[];
  syncStates: Term[];
  measures: [name: string, servers: [node: string, levels: Level[]][]][];
}

/** How to draw a series: the `least` top of its scale, and the value from which it is red. */
interface Measure {
  title: string;
  least: number;
  alarm?: number;
  say(value: number): string;
}

/** The series of one server, or without a `node` of the machine. */
interface Strip {
  node: string;
  measure: Measure;
  top: number;
  levels: Level[];
  y: number;
  height: number;
}

/** The first block. Then follow the blocks of operations, of keys, and of logs. */
interface Index {
  timed: boolean;
  origin: string;
  end: number;
  /** The operations in the history; the timeline may have fewer. */
  total: number;
  /** The times of which it has all operations; null if it has the whole history. */
  windows: Span[] | null;
  notes: string[];
  /** For each outcome, the operations that ended in each part of the time. */
  overview: number[][];

  // One element for each operation. Steps are differences to the operation before.
  indexSteps: number[];
  beginSteps: number[];
  /** -1 if it never completed. */
  length: number[];
  /** 0 ok, 1 fail, 2 info. */
  outcome: number[];
  /** Positions in `names`, `stores` and `processes`. */
  f: number[];
  store: number[];
  process: number[];
  /** The sum of `REQUEST_MARK` and `RAFT_MARK`, for the faults that hit it. */
  marks: number[];

  names: string[];
  stores: string[][];
  processes: string[];
  laneOf: number[];
  lanes: string[];
  faults: Fault[];
  leaders: { group: string; terms: Term[] }[];
  /** PD's states of DR Auto-Sync in a disaster, which are more exact than those of `servers`. */
  states: Term[];
  servers: Servers;
  /** The rows of a drill, or of a lab's costs. */
  drillRows: Term[];
  /** The rows that capabilities add, such as the states of schema changes. */
  ownRows: [name: string, terms: Term[]][];
  /** The notes and the rates of a lab, and the early ends of the user's load: the time, the kind and the text. */
  labMarks: [number, "note" | "rate" | "load exit", string][];
  incidents: Incident[];
  /** The crashes and stalls that no incident shows. */
  serverAnomalies: [begin: number, end: number, heading: string, sentence: string][];
  proofs: Proof[];
  /** The operations of the story. The page opens with the first of them in the panel. */
  opening: number[];
  keys: string[];
  /** The reads of full_reads.py. The life of a key lists one only if it saw another version than the one before. */
  fullReadSteps: number[];
  /** The number of the first key in each block of keys. */
  firstKeys: number[];
  blockOps: number;
  /** The second that each block of logs covers. */
  logSeconds: number[];
  /** The parts of the address of a trace, between which its id belongs. */
  traceUrl: string[];
}

/** `keys` has only the first ones of `keyCount`. */
interface Details {
  label: string;
  title: string;
  error: string;
  trace: string;
  keyCount: number;
  keys: number[];
  fields: [name: string, text: string][];
  hits: Hits | null;
}

/** For each of `blockOps` operations, how many keys it has, and the numbers of the first ones. */
interface KeyBlock {
  keyCounts: number[];
  keys: number[][];
}

/** The details of `blockOps` operations, in columns. */
interface OperationBlock {
  labels: string[];
  titles: string[];
  errors: string[];
  traces: string[];
  hits: (Hits | null)[];
  /** The names of the fields of each operation, as a position in `shapes`. */
  shapeOf: number[];
  shapes: string[][];
  /** The values of the operations that have this field. A number is the difference to the integer before. */
  columns: [name: string, firstInteger: string, values: (number | string)[]][];
}

/**
 * The rows of lives.py in columns. A writer is the difference to the writer before, and null is nobody. The first
 * reader of a row is the difference to the latest writer, and the others to the reader before.
 */
type PackedLife = [order: string, texts: string[], places: number[], writers: (number | null)[], readers: number[][]];

interface Life {
  order: string;
  versions: { text: string; writer: number; place: number; readers: number[] }[];
}

interface LogBlock {
  lines: [time: number, node: string, text: string][];
  more: boolean;
}

/** All that the address keeps. Empty filters let everything pass. */
interface View {
  from: number;
  to: number;
  /** -1 if no operation is open. */
  op: number;
  key: string;
  process: string;
  node: string;
  outcome: string;
}

interface Box {
  x: number;
  y: number;
  width: number;
  height: number;
}

/** A bar that is no operation: an incident, a fault or the term of a leader. Without a `form`, it is solid. */
interface Band {
  begin: number;
  end: number;
  text: string;
  tip: string;
  colour: string;
  form?: "hollow" | "point";
  faded?: boolean;
}
