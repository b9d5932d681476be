// The parts of the page that are text: phase, verdict, findings, costs, facts, events and earlier runs.

import { element, having, linkTo, pairList, part } from "../../timeline/scripts/text.js";
import { clock, fill, lapse, pair } from "./dom.js";

const MOST_FINDINGS = 2;
const MOST_EVENTS = 30;
const TONES = ["valid", "invalid"]; // by exit code
const VERDICTS = { valid: "Valid", invalid: "Anomaly found", unknown: "Unknown" };
const PHASES = { starting: "Starting", running: "Between two runs", checking: "Checking the history", ended: "Ended" };

/** @param {string} tone @param {string} title @param {...(Node | string)} children */
export function banner(tone, title, ...children) {
  return element("section", `banner ${tone}`, element("h2", "", title), ...children);
}

/** Return a row of a table. @param {...(Child | Child[])} cells the content of each cell */
function tableRow(...cells) {
  return element("tr", "", ...cells.map((cell) => element("td", "", ...[cell].flat())));
}

/** Return the verdict in a word, because the headline of an anomaly lacks it. @param {Live.EndedRun} run */
function verdictOf({ verdict }) {
  return element("span", `state ${verdict}`, VERDICTS[verdict]);
}

/** @param {string} address @param {string} text */
function reportLink(address, text) {
  return having(linkTo(address, text), { target: "_blank" });
}

/** Show what the command does while no run is in progress, or its verdict. @param {Live.View} view @param {boolean} isServed */
export function showPhase({ phase, step, result, running, exit_code }, isServed) {
  if (!result) {
    const isRunning = phase === "running" && running.length > 0;
    const tone = phase === "ended" ? (TONES[exit_code ?? -1] ?? "unknown") : "busy";
    return fill("phase", !isRunning && banner(tone, PHASES[phase], element("p", "", step)));
  }
  const path = element("code", "", `${result.folder}/report.html`);
  const links = isServed ? [reportLink(result.report, "Open the report"), " "] : [];
  const files = pairList("pairs", [
    ["Report", result.report && element("span", "", ...links, path)],
    ["Scenario", result.scenario && element("code", "", result.scenario)],
  ]);
  const verdict = banner(`result ${result.verdict}`, result.headline, element("p", "", step), files);
  verdict.prepend(verdictOf(result));
  fill("phase", verdict);
}

/** @param {Live.Snapshot} [snapshot] */
export function showFindings(snapshot) {
  const { findings = [], more_findings = 0, why_check_ended = "" } = snapshot ?? {};
  const lines = findings
    .slice(0, MOST_FINDINGS)
    .map(({ time, name, text }) => element("p", "", element("b", "", `${name} at ${clock(time)}: `), text));
  if (lines.length && why_check_ended)
    lines.unshift(element("p", "", "The live check has ended. The final check may find more."));
  const title = findings.length > 1 ? `${findings.length + more_findings} anomalies seen` : "Anomaly seen";
  fill("findings", lines.length > 0 && banner("invalid", title, element("div", "", ...lines)));
}

let shownCosts = ""; // this table grows with the lab, but seldom changes

/** @param {Live.Cost[]} costs @param {boolean} isLab */
export function showCosts(costs, isLab) {
  const wanted = JSON.stringify([costs, isLab]);
  if (wanted === shownCosts) return;
  shownCosts = wanted;
  part("costs").hidden = !isLab && !costs.length;
  const names = [...new Set(costs.flatMap(({ figures }) => figures.map(([name]) => name)))];
  const bodies = costs
    .toSorted((a, b) => b.start - a.start)
    .map(({ title, start, figures, is_final, why_unknown }) => {
      const texts = new Map(figures);
      const when = element("span", "sub", `at ${clock(start)}`, is_final ? "" : ", so far");
      const cells = names.map((name) =>
        having(element("td", "", texts.get(name) ?? "unknown"), { "data-label": name }),
      );
      const why = having(element("td", "why", why_unknown), { colspan: names.length + 1 });
      const row = element("tr", "", element("td", "", title, " ", when), ...cells);
      return element("tbody", is_final ? "" : "open", row, why_unknown !== "" && element("tr", "", why));
    });
  const head = element("tr", "", ...["Fault", ...names].map((name) => element("th", "", name)));
  fill("cost-table", names.length > 0 && element("thead", "", head), ...bodies);
  const open = "Figures in italics may still change.";
  fill("cost-hint", costs.length ? (costs.every(({ is_final }) => is_final) ? "" : open) : "No fault yet.");
}

/** @param {Live.Snapshot} snapshot @param {Live.View} view */
export function showFacts({ checked_until, why_check_ended, totals, pd, too_little }, { result, takes_orders }) {
  const rest = why_check_ended
    ? `the live check has ended, because ${why_check_ended}`
    : "the verdict comes at the end";
  const checked = checked_until === null ? "only at the end" : `up to ${clock(checked_until)}; ${rest}`;
  const [ok, failed, info] = ["ok", "failed", "info"].map((name) => (totals[name] ?? 0).toLocaleString("en"));
  const addresses = pd.flatMap((address, place) => (place ? [",", element("wbr", ""), address] : [address]));
  fill(
    "facts",
    !result && pair("History checked", checked),
    pair("So far", `${ok} succeeded, ${failed} failed, ${info} in doubt`),
    pd.length > 0 && !result && pair("PD", element("span", "", ...addresses), "addresses"),
    too_little !== "" && takes_orders && pair("Too little for a verdict", too_little, "too-little"),
  );
  fill("too-little", too_little && `If you end the lab now, it gets no verdict: ${too_little}`);
}

/** @param {Live.Snapshot} snapshot @param {boolean} isOver */
export function showClock({ now, limit, speed, stage, expected_end }, isOver) {
  const pace = speed === null ? ", at full speed" : speed === 1 ? "" : `, ${speed} times as fast as real time`;
  const estimate = expected_end !== null && expected_end > now ? `, about ${lapse(expected_end - now)} left` : "";
  const left = limit === null ? estimate : `, ends within ${lapse(limit - now)}`;
  const time = element("b", "", clock(now));
  fill("clock", isOver ? "last seen at " : "", time, isOver ? "" : `${stage && `, ${stage}`}${left}${pace}`);
  part("clock").className = limit !== null && !isOver && limit - now < 60 ? "maybe" : "sub";
}

/** Say how many runs of the command have ended, and how long the others take. @param {Live.View} view */
export function showProgress({ progress, served_at }) {
  if (!progress) return fill("progress");
  const { ended, total, ends_at } = progress;
  const left = ends_at !== null && ends_at > served_at ? `, about ${lapse(ends_at - served_at)} left` : "";
  fill("progress", `Runs ended: ${ended}${total === null ? "" : ` of ${total}`}${left}`);
}

/** List what the chart shows as marks and bands, with their whole texts. @param {Live.Snapshot} snapshot */
export function showEvents({ marks, faults, findings }) {
  const bands = faults.map(({ start, end, state, title }) => {
    const text = end === null || state === "failed" ? `${title} (${state})` : `${title}, for ${lapse(end - start)}`;
    return { time: start, kind: "fault", text };
  });
  const events = [...marks, ...bands, ...findings.map(({ time, text }) => ({ time, kind: "anomaly", text }))];
  const rows = events
    .sort((a, b) => b.time - a.time)
    .slice(0, MOST_EVENTS)
    .map(({ time, kind, text }) => tableRow(clock(time), kind, text));
  part("events").hidden = !rows.length;
  fill("event-rows", ...rows);
}

/** @param {Live.EndedRun[]} runs @param {boolean} isServed */
export function showEarlier(runs, isServed) {
  const rows = runs.map((run) => {
    const { name, folder, headline, report } = run;
    const title = report && isServed ? reportLink(report, name) : name;
    const row = tableRow(title, [verdictOf(run), " ", headline], element("code", "sub", folder));
    return having(row, { "data-key": folder });
  });
  part("earlier").hidden = !rows.length;
  fill("earlier-rows", ...rows);
}
