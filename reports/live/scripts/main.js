// Polls the command, and shows each view. The page keeps only the latest one, so nothing grows with time.

import { element, field, having, part } from "../../timeline/scripts/text.js";
import { load, WrongToken } from "./api.js";
import { showCluster } from "./cluster.js";
import { Controls } from "./controls.js";
import { fill, lapse, OLD_S } from "./dom.js";
import {
  banner,
  showClock,
  showCosts,
  showEarlier,
  showEvents,
  showFacts,
  showFindings,
  showPhase,
  showProgress,
} from "./panels.js";
import { listenToTimeline, showTimeline } from "./timeline.js";

const POLL_MS = 500;

/** @type {Live.View | undefined} */
let latest;
/** The run on the page, which stays after its end. @type {Live.Snapshot | undefined} */
let shownRun;
/** @type {Live.Menu | undefined} */
let labMenu;
/** Why the last poll failed. @type {unknown} */
let pollError;
let receivedAt = 0;

const controls = new Controls(showView);

function showView() {
  if (latest) chooseRun(latest);
  const isOver = latest?.phase !== "running" || !latest.running.length;
  showConnection(isOver);
  if (!latest) return;
  const lab = latest.takes_orders && labMenu && shownRun ? { menu: labMenu, snapshot: shownRun } : null;
  controls.update(lab);
  showPhase(latest, !pollError);
  showProgress(latest);
  showFindings(latest.result ? undefined : shownRun);
  showEarlier(latest.is_lab && !latest.result ? [] : latest.earlier, !pollError); // their verdicts could pass for this one
  part("board").hidden = !shownRun;
  if (!shownRun) return;
  fill("title", shownRun.title);
  document.title = `${shownRun.title} - quorumquake`;
  showClock(shownRun, isOver);
  showCosts(shownRun.costs, latest.is_lab);
  showFacts(shownRun, latest);
  showEvents(shownRun);
  showCluster(shownRun, lab !== null, controls.firstEnd ?? "");
  showTimeline(shownRun); // last, because it takes the room that is left
}

/** Follow the chosen run while others begin and end. @param {Live.View} view */
function chooseRun({ running, last }) {
  const { value } = field("run");
  shownRun = running.find(({ run }) => run === value) ?? running[0] ?? last ?? shownRun;
  fill("run", ...running.map(({ run }) => having(new Option(run, run), { "data-key": run })));
  if (shownRun && field("run").value !== shownRun.run) field("run").value = shownRun.run;
  part("run").hidden = running.length < 2;
}

/** Say whether the page is live, and else how old it is. @param {boolean} isOver */
function showConnection(isOver) {
  const written = latest && shownRun && !isOver ? latest.served_at - shownRun.written_at : 0;
  const age = written + (performance.now() - receivedAt) / 1000;
  let [state, advice] = [latest ? (isOver ? latest.phase : "live") : "connecting", ""];
  if (pollError instanceof WrongToken && !latest?.result)
    [state, advice] = ["wrong token", "Open the whole address that the command has printed, with the part after #."];
  else if (pollError && latest?.phase !== "ended")
    [state, advice] = [
      "connection lost",
      "The page keeps trying. If the command has ended, its terminal has the verdict.",
    ];
  else if (age > OLD_S && !isOver)
    [state, advice] = ["no new figures", "The run has sent nothing new. Its machine may be overloaded."];
  const title = state[0].toUpperCase() + state.slice(1);
  // The age stands outside the alert, which a screen reader would otherwise repeat every second.
  fill("state", advice && latest ? `${title}: ${lapse(age)} old` : title);
  fill("trouble", advice !== "" && banner("unknown", title, element("p", "", advice)));
  part("state").className = `state ${advice ? "unknown" : state}`;
  part("board").classList.toggle("stale", advice !== "");
  part("board").classList.toggle("over", isOver && !advice);
}

async function poll() {
  const began = performance.now();
  try {
    /** @type {Live.View} */
    const view = await load("view");
    if (view.takes_orders && view.running.length) labMenu ??= await load("menu");
    [latest, receivedAt, pollError] = [view, performance.now(), undefined];
  } catch (error) {
    pollError = error;
  }
  const isFinal = pollError && latest?.phase === "ended";
  if (!isFinal) setTimeout(poll, Math.max(POLL_MS - (performance.now() - began), POLL_MS / 5));
  showView();
}

listenToTimeline();
part("run").addEventListener("change", showView);
addEventListener("resize", showView);
addEventListener("hashchange", () => location.reload()); // another token belongs to another command
poll();
