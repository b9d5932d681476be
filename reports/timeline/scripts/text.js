// Elements, numbers and times. Text enters the page only as text nodes, never as markup.

export const SECOND = 1e9;
export const OUTCOMES = ["ok", "fail", "info"];

/**
 * @param {string} tag
 * @param {string} className
 * @param {...(Node | string)} children
 */
export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

/**
 * @param {string} text
 * @param {() => void} action
 * @param {string} [description] for a button whose text is only a sign
 */
export function button(text, action, description) {
  const made = element("button", "", text);
  made.addEventListener("click", action);
  if (description) made.title = made.ariaLabel = description;
  return made;
}

/** Return a part of timeline.html. @param {string} name */
export function part(name) {
  return /** @type {HTMLElement} */ (document.getElementById(`x-${name}`));
}

/** @param {number} number @param {string} noun */
export function count(number, noun) {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

/** Return nanoseconds with a unit and three significant digits. @param {number} ns */
export function duration(ns) {
  const units = ["ns", "µs", "ms", "s"];
  const power = clamp(Math.floor(Math.log10(Math.max(ns, 1)) / 3), 0, 3);
  const value = ns / 1000 ** power;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))} ${units[power]}`;
}

/** @param {number} value @param {number} low @param {number} high */
export function clamp(value, low, high) {
  return Math.min(Math.max(value, low), high);
}

/** Sort "kv2" before "kv10". */
export const byName = new Intl.Collator("en", { numeric: true }).compare;
