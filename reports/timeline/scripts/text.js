// Elements, numbers and times. Text enters the page only as text nodes, never as markup.

export const SECOND = 1e9;
export const OUTCOMES = ["ok", "fail", "info"];

/** Return the children that exist, so that a caller can write `condition && child`. @param {Child[]} children */
export function present(children) {
  return children.filter((child) => child !== false && child !== null && child !== undefined);
}

/** @param {string} tag @param {string} className @param {...Child} children */
export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...present(children));
  return made;
}

/** @param {string} text @param {() => void} action @param {Record<string, string>} attributes */
export function button(text, action, attributes = {}) {
  const made = having(element("button", "", text), attributes);
  made.addEventListener("click", action);
  return made;
}

/** Return a link that does not reveal this page's address. @param {string} href @param {string} text */
export function linkTo(href, text) {
  return having(element("a", "", text), { href, rel: "noreferrer" });
}

/** Return a list of terms, without those whose value is empty. @param {string} className @param {Child[][]} pairs */
export function pairList(className, pairs) {
  const terms = pairs.flatMap(([name, value]) => (value ? [element("dt", "", name), element("dd", "", value)] : []));
  return element("dl", className, ...terms);
}

/** Return the element of the page with the id `x-NAME`. @param {string} name */
export function part(name) {
  return /** @type {HTMLElement} */ (document.getElementById(`x-${name}`));
}

/** Set attributes. @template {Element} E @param {E} target @param {Record<string, string | number>} attributes */
export function having(target, attributes) {
  for (const [name, value] of Object.entries(attributes)) target.setAttribute(name, String(value));
  return target;
}

/** Return an input or a select of the page. @param {string} name */
export function field(name) {
  return /** @type {HTMLInputElement} */ (part(name));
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
