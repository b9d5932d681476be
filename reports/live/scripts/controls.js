// The buttons and dialogs of a lab: they give its orders, and show each answer.

import { element, field, part } from "../../timeline/scripts/text.js";
import { give } from "./api.js";
import { fill } from "./dom.js";
import { FaultForm } from "./fault_form.js";

const MOST_ANSWERS = 3;
const RETRY = " Try again here: the lab does not carry it out twice.";
const DONE_MS = 6000; // how long an answer stays
const NOT_DONE_MS = 20000;

/** @param {string} name */
const dialogOf = (name) => /** @type {HTMLDialogElement} */ (part(name));

/** @param {Live.Answer} answer */
function showAnswer({ outcome, text }) {
  const line = element("p", outcome, text);
  part("answers").append(line);
  if (part("answers").childElementCount > MOST_ANSWERS) part("answers").firstElementChild?.remove();
  setTimeout(() => line.remove(), outcome === "done" ? DONE_MS : NOT_DONE_MS);
}

export class Controls {
  /** What the orders need; null while the lab takes none. @type {{menu: Live.Menu, snapshot: Live.Snapshot} | null} */
  #lab = null;
  /** The first end of the link that the user chooses: empty before its click, and null outside that mode. @type {string | null} */
  firstEnd = null;
  /** @type {FaultForm | undefined} */
  #faultForm;
  #redraw;

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.#redraw = redraw;
    document.addEventListener("click", (event) => {
      const pressed = /** @type {HTMLElement | null} */ (/** @type {Element} */ (event.target).closest("[data-do]"));
      // The second click of a double click may land on a button that has moved there.
      if (pressed && event.detail < 2) this.#press(pressed);
    });
    document.addEventListener("keydown", ({ key }) => key === "Escape" && this.#chooseLink(null));
    part("inject").addEventListener("input", ({ target }) => {
      if (target === part("seconds")) field("timed").checked = true;
      this.#faultForm?.update();
    });
  }

  /** @param {{menu: Live.Menu, snapshot: Live.Snapshot} | null} lab */
  update(lab) {
    this.#lab = lab;
    document.body.classList.toggle("takes-orders", lab !== null);
    if (!lab) this.firstEnd = null;
    if (!lab) for (const dialog of document.querySelectorAll("dialog")) dialog.close();
    const linkHint = this.firstEnd ? `From ${this.firstEnd} to what?` : "Click the first end.";
    fill("hint", lab ? (this.firstEnd === null ? "Click a server to break it." : linkHint) : "");
    for (const order of ["inject", "rate"]) fill(`${order}-warning`, lab?.snapshot.cost_warnings[order] ?? "");
    part("link").ariaPressed = String(this.firstEnd !== null);
  }

  /** @param {string | null} firstEnd */
  #chooseLink(firstEnd) {
    this.firstEnd = firstEnd;
    this.#redraw();
  }

  /** @param {HTMLElement} pressed */
  #press(pressed) {
    if (!this.#lab) return;
    const { menu, snapshot } = this.#lab;
    const { do: action, id, key = "", on = key, to = "" } = pressed.dataset;
    if (action === "close") pressed.closest("dialog")?.close();
    else if (action === "link") this.#chooseLink(this.firstEnd === null ? "" : null);
    else if (action === "target" && this.firstEnd === "" && !to) this.#chooseLink(on);
    else if (action === "target") {
      const ends = this.firstEnd && !to ? [this.firstEnd, on] : [on, to];
      this.#chooseLink(null);
      this.#ask("inject", () => (this.#faultForm?.obstacle ? null : { order: "inject", fault: this.#faultForm?.step }));
      this.#faultForm = new FaultForm(menu.forms, snapshot.nodes, ends[0], ends[1]);
    } else if (action === "heal") {
      if (id) part("link").focus({ preventScroll: true }); // this button is about to vanish
      give({ order: "heal", id: id ? Number(id) : null }, crypto.randomUUID()).then(showAnswer);
    } else if (action === "rate") {
      this.#ask("rate", () => ({ order: "rate", rate: field("new-rate").valueAsNumber }));
      Object.assign(field("new-rate"), { max: menu.max_rate, value: snapshot.rate ?? "" }).select();
      fill("max-rate", `This lab allows up to ${menu.max_rate.toLocaleString("en")}.`);
    } else if (action === "note") this.#ask("note", () => ({ order: "note", text: field("text").value }));
    else if (action === "end") this.#ask("end", () => ({ order: "end" }));
  }

  /**
   * Open a dialog, and give its order. An order keeps its key until it has an answer, so a retry is safe.
   * @param {string} name @param {() => Live.Order | null} read returns the order, if the form has one
   */
  #ask(name, read) {
    const dialog = dialogOf(name);
    const form = /** @type {HTMLFormElement} */ (dialog.firstElementChild);
    const refusal = /** @type {HTMLElement} */ (form.querySelector(".refusal"));
    /** @type {Map<string, string>} */
    const keys = new Map();

    /** @param {SubmitEvent} event */
    const submit = async (event) => {
      event.preventDefault();
      const order = read();
      if (!order || form.ariaBusy) return;
      const text = JSON.stringify(order);
      const key = keys.get(text) ?? crypto.randomUUID();
      keys.set(text, key);
      form.ariaBusy = "true";
      refusal.textContent = "";
      const answer = await give(order, key);
      if (answer.outcome !== "lost") keys.delete(text);
      const isStillOpen = dialog.open && form.onsubmit === submit;
      if (isStillOpen) form.ariaBusy = null;
      if (isStillOpen && (answer.outcome === "done" || answer.outcome === "confirm")) dialog.close();
      if (answer.outcome === "confirm" && this.#lab) {
        fill("question", answer.text);
        this.#ask("confirm", () => ({ ...order, confirmed: true }));
      } else if (isStillOpen && dialog.open) refusal.textContent = answer.text + (keys.has(text) ? RETRY : "");
      else showAnswer(answer);
    };
    form.reset();
    form.ariaBusy = null;
    form.onsubmit = submit;
    refusal.textContent = "";
    dialog.showModal();
  }
}
