// Updates the page in place, so that focus, selection and a click under way survive each poll.

import { element, part, present } from "../../timeline/scripts/text.js";

export const OLD_S = 3; // a snapshot of this age is stale
export const OLD_MEASURE_S = 10; // the watcher asks the servers only every few seconds

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * Make the children of an element equal to these. A child with the same tag and `data-key` stays the same element.
 * The children must have no listeners of their own.
 * @param {Element} parent @param {(Node | string)[]} children
 */
function patch(parent, children) {
  const wanted = children.map((child) => (typeof child === "string" ? new Text(child) : child));
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.children]) if (keyOf(old) && !keys.has(keyOf(old))) old.remove();
  for (const [place, node] of wanted.entries()) {
    const old = parent.childNodes[place] ?? null;
    if (old?.nodeName !== node.nodeName || keyOf(old) !== keyOf(node)) parent.insertBefore(node, old);
    else if (old instanceof Element && node instanceof Element) {
      for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
      for (const { name, value } of node.attributes)
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      patch(old, [...node.childNodes]);
    } else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
  }
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/** Patch a part of the page. @param {string} name @param {...Child} children */
export function fill(name, ...children) {
  patch(part(name), present(children));
}

/** Return a term and its value, for a list of them. @param {string} name @param {string | Node} value */
export function pair(name, value, className = "") {
  return element("div", className, element("dt", "", name), element("dd", "", value));
}

/** Return a time of the run as 4:05 or 1:04:05. @param {number} time */
export function clock(time) {
  const [hours, ...rest] = [time / 3600, (time / 60) % 60, time % 60].map(Math.floor);
  const [minutes, seconds] = rest.map((number) => String(number).padStart(2, "0"));
  return hours ? `${hours}:${minutes}:${seconds}` : `${rest[0]}:${seconds}`;
}

/** Return a length of time, rounded. @param {number} seconds */
export function lapse(seconds) {
  if (seconds < 120) return `${Math.max(Math.round(seconds), 0)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Number((seconds / 3600).toFixed(1))} h`;
}

/** Return the faults that have not ended. @param {Live.Snapshot} snapshot */
export function inForce(snapshot) {
  return snapshot.faults.filter(({ state }) => state !== "ended" && state !== "failed");
}
