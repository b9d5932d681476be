// Turns the mouse, fingers and keys into moves of the view. The wheel alone still scrolls the page.

import { clamp, part } from "./text.js";

/**
 * Positions are CSS pixels from the top left corner of a canvas.
 * @typedef {object} Moves
 * @property {(factor: number, x?: number) => void} zoom around x, or else around the open operation or the middle
 * @property {(pixels: number) => void} pan
 * @property {(x: number, y: number, touch: boolean) => void} pick
 * @property {(x: number, y: number) => void} hover
 * @property {() => void} leave
 * @property {(from: number, to: number) => void} choose a part of the overview; equal for a click
 * @property {(direction: number) => void} step
 * @property {() => void} showAll
 * @property {() => void} close
 */

const DRAG_PIXELS = 5; // a shorter move is a click

/** @param {Moves} moves */
export function listen(moves) {
  listenToPointers(part("chart"), moves);
  listenToOverview(part("overview"), moves);
  listenToKeys(moves);
  part("in").addEventListener("click", () => moves.zoom(2));
  part("out").addEventListener("click", () => moves.zoom(0.5));
  part("all").addEventListener("click", moves.showAll);
}

/** @param {HTMLElement} chart @param {Moves} moves */
function listenToPointers(chart, moves) {
  /** Where each pointer that is down was last. @type {Map<number, number>} */
  const pointers = new Map();
  let dragged = false;
  chart.addEventListener("pointerdown", (event) => {
    if (event.button) return;
    chart.setPointerCapture(event.pointerId);
    dragged = pointers.size > 0;
    pointers.set(event.pointerId, event.offsetX);
  });
  chart.addEventListener("pointermove", (event) => {
    const before = pointers.get(event.pointerId);
    const x = event.offsetX;
    if (before === undefined) return moves.hover(x, event.offsetY);
    if (!dragged && Math.abs(x - before) < DRAG_PIXELS) return;
    dragged = true;
    moves.leave();
    const other = [...pointers].find(([id]) => id !== event.pointerId)?.[1];
    if (other === undefined) moves.pan(before - x);
    else moves.zoom(Math.max(Math.abs(x - other), 20) / Math.max(Math.abs(before - other), 20), other);
    pointers.set(event.pointerId, x);
  });
  chart.addEventListener("pointerup", (event) => {
    const wasDown = pointers.delete(event.pointerId);
    if (wasDown && !dragged) moves.pick(event.offsetX, event.offsetY, event.pointerType === "touch");
  });
  chart.addEventListener("pointercancel", (event) => pointers.delete(event.pointerId));
  chart.addEventListener("pointerleave", (event) => event.pointerType === "touch" || moves.leave());
  chart.addEventListener("blur", moves.leave);
  chart.addEventListener("dblclick", (event) => moves.zoom(event.shiftKey ? 1 / 3 : 3, event.offsetX));
  const turn = (/** @type {WheelEvent} */ event) => {
    const [across, down] = [event.deltaX, event.deltaY].map((delta) => delta * (event.deltaMode ? 30 : 1));
    if (event.ctrlKey || event.metaKey) moves.zoom(Math.exp(-clamp(down, -50, 50) / 100), event.offsetX);
    else if (event.shiftKey || Math.abs(across) > Math.abs(down)) moves.pan(across || down);
    else return;
    event.preventDefault();
  };
  chart.addEventListener("wheel", turn, { passive: false });
}

/** @param {HTMLElement} overview @param {Moves} moves */
function listenToOverview(overview, moves) {
  let start = 0;
  const isDrag = (/** @type {PointerEvent} */ event) => Math.abs(event.offsetX - start) >= DRAG_PIXELS;
  overview.addEventListener("pointerdown", (event) => {
    overview.setPointerCapture(event.pointerId);
    start = event.offsetX;
  });
  overview.addEventListener("pointermove", (event) => {
    if (!overview.hasPointerCapture(event.pointerId) || !isDrag(event)) return;
    moves.choose(Math.min(start, event.offsetX), Math.max(start, event.offsetX));
  });
  overview.addEventListener("pointerup", (event) => isDrag(event) || moves.choose(start, start));
}

/** @param {Moves} moves */
function listenToKeys(moves) {
  const chart = part("chart");
  /** @type {Record<string, () => void>} */
  const keys = {
    "+": () => moves.zoom(2),
    "=": () => moves.zoom(2),
    "-": () => moves.zoom(0.5),
    ArrowLeft: () => moves.pan(-chart.clientWidth / 5),
    ArrowRight: () => moves.pan(chart.clientWidth / 5),
    0: moves.showAll,
    n: () => moves.step(1),
    p: () => moves.step(-1),
    Escape: moves.close,
  };
  chart.closest("#interactive-timeline")?.addEventListener("keydown", (given) => {
    const event = /** @type {KeyboardEvent} */ (given);
    const typing = event.target instanceof HTMLInputElement || event.target instanceof HTMLSelectElement;
    if (typing || event.ctrlKey || event.metaKey || event.altKey || !Object.hasOwn(keys, event.key)) return;
    event.preventDefault();
    keys[event.key]();
  });
}
