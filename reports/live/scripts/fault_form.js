// The form of a fault. The lab's menu says which kinds exist, and which keys each one takes.

import { byName, element, field, having, part } from "../../timeline/scripts/text.js";
import { ROLES } from "./cluster.js";
import { fill, lapse } from "./dom.js";

const COMMON = ["kill", "pause", "stop", "partition", "delay", "network", "disk-stall", "cpu-starve"];
const CHOSEN_BY_STATE = [
  ["most-leaders", "the store with most leaders", "kv"],
  ["pd-leader", "the leader of PD", "pd"],
  ["ddl-owner", "the DDL owner", "tidb"],
  ["minority", "a minority of the stores", "kv"],
  ["majority", "a majority of the stores", "kv"],
];

export class FaultForm {
  /** The roles of the nodes that each target stands for. @type {Map<string, string[]>} */
  #roles = new Map();
  #forms;
  #isLink;
  #fieldsOf = "";

  /**
   * Fill the form. Nothing but the user changes it afterwards.
   * @param {Live.Form[]} forms @param {Live.Node[]} nodes @param {string} on @param {string} to empty unless it is a link
   */
  constructor(forms, nodes, on, to) {
    const rank = (/** @type {Live.Form} */ { kind }) => (COMMON.includes(kind) ? COMMON.indexOf(kind) : COMMON.length);
    this.#forms = forms.toSorted((a, b) => rank(a) - rank(b));
    this.#isLink = to !== "" || on === "clients";

    const zones = [...Map.groupBy(nodes, (node) => node.zone)].filter(([zone]) => zone);
    const roles = [...new Set(nodes.map((node) => node.role))];
    const targets = [
      ...nodes.map(({ name, role }) => [name, name, role]).sort(([a], [b]) => byName(a, b)),
      ...zones.map(([zone, members]) => [`zone=${zone}`, `zone ${zone}`, ...members.map((node) => node.role)]),
      ...roles.flatMap((role) => (ROLES[role] ? [[ROLES[role].target, ROLES[role].title, role]] : [])),
      ...CHOSEN_BY_STATE.filter(([, , role]) => roles.includes(role)),
      ["clients", "the clients", "clients"],
    ];
    for (const [name, , ...own] of targets) this.#roles.set(name, own);
    const options = () => targets.map(([name, title]) => new Option(title, name));
    part("on").replaceChildren(...options());
    part("to").replaceChildren(new Option("all other servers", ""), ...options());
    field("on").value = on;
    field("to").value = to;
    this.#listKinds();
    this.update();
  }

  /** List the kinds that fit the clicked target first. */
  #listKinds() {
    const groups = Map.groupBy(this.#forms, (form) => {
      if (form.why_not) return "Not in this lab";
      if (this.#misfit(form) || (this.#isLink && !form.on_link)) return "For other targets";
      if (!form.roles.length) return "For the whole cluster";
      return COMMON.includes(form.kind) ? "Common" : "More";
    });
    const order = /** @type {const} */ ([
      "Common",
      "More",
      "For the whole cluster",
      "For other targets",
      "Not in this lab",
    ]);
    const lists = order.flatMap((label) => {
      const options = groups.get(label)?.map(({ kind }) => new Option(kind)) ?? [];
      return options.length ? [having(element("optgroup", "", ...options), { label })] : [];
    });
    part("kind").replaceChildren(...lists);
    /** @type {HTMLSelectElement} */ (part("kind")).selectedIndex = 0;
  }

  /** Return why a kind cannot hit the chosen target; empty if it may. @param {Live.Form} form */
  #misfit({ kind, roles }) {
    const { value } = field("on");
    const fits = !roles.length || this.#roles.get(value)?.some((role) => roles.includes(role));
    return fits ? "" : `${kind} cannot hit ${value}. Its targets are: ${roles.join(", ")}.`;
  }

  get #form() {
    return this.#forms.find(({ kind }) => kind === field("kind").value);
  }

  /** Why the form cannot be sent; empty if it can. */
  get obstacle() {
    return this.#form ? this.#form.why_not || this.#misfit(this.#form) : "This lab allows no fault.";
  }

  /** Show the keys of the chosen kind. */
  update() {
    const form = this.#form;
    fill("why-not", this.obstacle);
    if (!form) return;
    const shown = { on: form.roles.length > 0, to: form.on_link, direction: form.on_link, length: form.lasts };
    for (const [name, isTaken] of Object.entries(shown)) {
      field(name).disabled = !isTaken || form.why_not !== "";
      (part(name).closest("label") ?? part(name)).hidden = field(name).disabled;
    }
    fill("about", form.about);
    fill("until", form.longest_s === null ? "until I heal it" : `until I heal it, at most ${lapse(form.longest_s)}`);
    field("seconds").required = field("timed").checked;
    if (this.#fieldsOf !== form.kind)
      part("fields").replaceChildren(...(form.why_not ? [] : form.fields.map(keyField)));
    this.#fieldsOf = form.kind;
  }

  /** Return the step of a scenario. It omits the defaults, because some keys exclude each other. */
  get step() {
    const taken = (/** @type {string} */ name) => (field(name).disabled ? "" : field(name).value);
    const keys = [...part("fields").querySelectorAll("[name]")].map((input) => {
      const { name, value, dataset } = /** @type {HTMLInputElement} */ (input);
      return [name, value === dataset.default ? "" : value.trim()];
    });
    const step = {
      kind: taken("kind"),
      on: taken("on"),
      to: taken("to"),
      direction: taken("direction") === "both" ? "" : taken("direction"),
      for: field("timed").checked && !field("length").disabled ? `${field("seconds").valueAsNumber}s` : "",
    };
    return Object.fromEntries([...Object.entries(step), ...keys].filter(([, value]) => value));
  }
}

/** Return the input for a further key. A click on "zone=a" fills the key `zone`. @param {Live.Form["fields"][0]} key */
function keyField({ name, default: usual, choices, hint, label }) {
  const options = [...new Set([usual, ...choices])].map((choice) => new Option(choice || "(default)", choice));
  const input = /** @type {HTMLInputElement} */ (
    choices.length ? element("select", "", ...options) : element("input", "")
  );
  const [clickedKey, clicked] = field("on").value.split("=");
  having(input, { name, "data-default": usual, autocomplete: "off" }).value = clickedKey === name ? clicked : usual;
  return element("label", "", label, input, element("small", "sub", element("code", "", name), hint && `: ${hint}`));
}
