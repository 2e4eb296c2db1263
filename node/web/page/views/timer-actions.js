// The buttons of a timer's page.

import { ask, call, instantOf } from "../api.js";
import { h } from "../dom.js";
import { relative, word } from "../format.js";
import { button, choice, field, formDialog, sure, tell } from "../parts.js";
import { monitoringFields } from "./schedule.js";

/** @typedef {import("../api.js").Json} Json */

/** @type {Record<string, string>} */
const CANCELS = {
  cancelled: "Cancelled: it will not be delivered.",
  firing: "A delivery is in flight. No further one will start.",
  fired: "Too late: the timer has already fired.",
};

/** @param {Json} status @param {() => unknown} changed */
export function actions({ timer, state, finished }, changed) {
  const { id } = timer;
  /** @param {string} text @param {string} name */
  const change = (text, name) => button(text, () => ask(name, { id }).then(changed));
  async function cancel() {
    if (!await sure(`Cancel the timer ${id}?`, "Cancel it")) return;
    const { outcome } = await ask("timers/cancel", { id });
    tell(CANCELS[word(outcome)]);
    changed();
  }
  /**
   * The buttons stay where they are while a timer goes back and forth between pending and firing.
   * @param {HTMLElement} b
   */
  const ifPending = (b) => {
    b.toggleAttribute("disabled", word(state) !== "pending");
    return b;
  };
  return !finished && [
    ifPending(change("Fire now", "timers/fireNow")),
    ifPending(button("Reschedule", () => reschedule(timer, changed))),
    timer.repeat && button("Runs and notices", () => editMonitoring(timer, changed)),
    word(state) === "paused" ? change("Resume", "timers/resume") : change("Pause", "timers/pause"),
    button("Cancel", cancel, "danger"),
  ];
}

/** @param {Json} timer @param {() => unknown} changed */
function reschedule({ id, repeat }, changed) {
  /** @param {Record<string, string>} values */
  async function submit({ kind, when }) {
    const { due } = await ask("timers/reschedule", { id, ...(kind === "in" ? { delay: when } : { due: instantOf(when) }) });
    tell(`Rescheduled: it is due ${relative(due)}.`);
    changed();
  }
  formDialog(`Reschedule ${id}`, "Move it", submit,
    repeat && h("p.quiet", {}, "This moves the next run. The runs after it follow the rule."),
    h("div.pair", {}, choice("When", "kind", { in: "after a delay", at: "at a time" }),
      field("Delay or time", "when", { placeholder: "2h, or 2030-01-31 08:00", required: true, autofocus: true })));
}

/** @param {Json} timer @param {() => unknown} changed */
function editMonitoring(timer, changed) {
  /** @param {Record<string, string>} values */
  async function submit({ keepRuns, succeedWithin, notify }) {
    // An apply sets all settings, so the others must be fresh.
    const { timer: present } = await ask("timers/get", { id: timer.id });
    if (present.finished || !present.timer.repeat) throw new Error("The schedule has ended meanwhile.");
    const declared = { ...present.timer, due: undefined, keepRuns, succeedWithin, notify };
    const { changes } = await call("timers/apply", { timer: declared });
    tell(changes ? `Changed: ${changes}.` : "Nothing has changed.");
    changed();
  }
  formDialog(`Runs and notices of ${timer.id}`, "Apply", submit, monitoringFields(timer),
    h("p.quiet", {}, "If a program or a file applies this schedule again, its settings replace these."));
}
