// What the command sends. harness/records/live.py and orders.py explain each field. Times are in seconds.

declare namespace Live {
  interface Node {
    name: string;
    role: string;
    zone: string;
    ours: string;
    pd_view: string;
    differs: boolean;
    evicted: boolean;
    leaders: number | null;
    seen: number | null;
  }

  interface Fault {
    id: number;
    kind: string;
    title: string;
    state: "starting" | "in force" | "healing" | "ended" | "failed";
    start: number;
    end: number | null;
    until: number | null;
    nodes: string[];
    links: [from: string, to: string][];
  }

  interface Mark {
    time: number;
    kind: string;
    text: string;
  }

  interface Cost {
    title: string;
    start: number;
    figures: [name: string, text: string][];
    is_final: boolean;
    why_unknown: string;
  }

  interface Snapshot {
    written_at: number;
    title: string;
    run: string;
    now: number;
    more_regions: number;
    more_findings: number;
    speed: number | null;
    limit: number | null;
    stage: string;
    expected_end: number | null;
    rate: number | null;
    rate_of: string;
    pd: string[];
    checked_until: number | null;
    why_check_ended: string;
    too_little: string;
    totals: Record<string, number>;
    nodes: Node[];
    faults: Fault[];
    marks: Mark[];
    load: { first: number; ok: number[]; failed: number[]; info: number[]; p99_ms: (number | null)[] };
    regions: { id: number; leader: string; writes: string }[];
    series: { node: string; measure: string; unit: string; points: [time: number, value: number][] }[];
    costs: Cost[];
    cost_warnings: Record<string, string | undefined>;
    findings: { time: number; name: string; text: string }[];
  }

  interface EndedRun {
    name: string;
    folder: string;
    verdict: "valid" | "invalid" | "unknown";
    headline: string;
    report: string;
    scenario: string;
  }

  interface View {
    served_at: number;
    phase: "starting" | "running" | "checking" | "ended";
    step: string;
    takes_orders: boolean;
    is_lab: boolean;
    exit_code: number | null;
    running: Snapshot[];
    progress: { ended: number; total: number | null; ends_at: number | null } | null;
    last: Snapshot | null;
    result: EndedRun | null;
    earlier: EndedRun[];
  }

  interface Form {
    kind: string;
    about: string;
    roles: string[];
    on_link: boolean;
    lasts: boolean;
    longest_s: number | null;
    fields: { name: string; default: string; choices: string[]; hint: string; label: string }[];
    why_not: string;
  }

  interface Menu {
    forms: Form[];
    max_rate: number;
  }

  interface Order {
    order: string;
    [field: string]: unknown;
  }

  /** `lost` is the page's own outcome: no answer has arrived. */
  interface Answer {
    outcome: "done" | "refused" | "confirm" | "failed" | "lost";
    text: string;
  }
}
