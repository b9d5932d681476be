// Filters the index of many runs. The address keeps the filter, so that it can be sent.

const filter = /** @type {HTMLElement} */ (document.getElementById("filter"));
const fields = [.../** @type {NodeListOf<HTMLInputElement>} */ (filter.querySelectorAll("input, select"))];
const rows = all("tr[data-run]");

/** @param {string} selector */
function all(selector) {
  return [.../** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(selector))];
}

/**
 * Whether a run passes one field of the filter.
 * @param {HTMLElement} row
 * @param {HTMLInputElement} field
 */
function passes(row, { name, value }) {
  if (!value) return true;
  if (name === "incident") return JSON.parse(row.dataset.incident ?? "[]").includes(value);
  if (name !== "text") return row.dataset[name] === value;
  const text = searchable(row.textContent ?? "");
  const words = searchable(value).split(/\s+/);
  return words.every((word) => text.includes(word));
}

/**
 * Prepare a text for the search: a number matches only as a whole, and "seed 7" is one word.
 * @param {string} text
 */
function searchable(text) {
  const joined = text.toLowerCase().replace(/seed[\s:=]+(?=\d)/g, "seed");
  return joined.replace(/\d+/g, "<$&>");
}

function applyFilter() {
  const passed = rows.filter((row) => fields.every((field) => passes(row, field)));
  const shown = new Set(passed.map((row) => row.dataset.run));
  for (const element of all("[data-run]")) element.hidden = !shown.has(element.dataset.run);
  for (const group of all("[data-group]")) group.hidden = !group.querySelector("[data-run]:not([hidden])");
  for (const output of all("output")) output.textContent = `${shown.size} of ${rows.length} shown`;
}

function readAddress() {
  const wanted = new URLSearchParams(location.hash.slice(1));
  for (const field of fields) field.value = wanted.get(field.name) ?? "";
  applyFilter();
}

filter.addEventListener("input", () => {
  const chosen = fields.filter((field) => field.value).map((field) => [field.name, field.value]);
  history.replaceState(null, "", `#${new URLSearchParams(chosen)}`);
  applyFilter();
});
addEventListener("hashchange", readAddress);
filter.hidden = false;
readAddress();
