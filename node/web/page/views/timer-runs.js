// The past and the next runs on a timer's page.

import { ask } from "../api.js";
import { h } from "../dom.js";
import { count, now, span, sum, word } from "../format.js";
import { card, cardWith, empty, excerpt, table, time } from "../parts.js";
import { outcomeBadge, strip } from "../status.js";

/** @typedef {import("../api.js").Json} Json */

const NEXT_RUNS = 5;

/** @param {Json} status */
export async function pastRuns(status) {
  const { id, keepRuns, repeat } = status.timer;
  if (!keepRuns) {
    return repeat && !status.finished && card("Runs", h("p.quiet", {}, "This schedule keeps no runs. Turn that on under “Runs and notices”."));
  }
  const { runs = [] } = await ask("timers/listRuns", { id });
  return cardWith("Runs", strip(status), h("div.scroll", {}, table(runs, {
    Due: (r) => time(r.due),
    Outcome: (r) => [outcomeBadge(r.outcome), r.count > 1 && h("small.whole", {}, ` × ${count(r.count)}`)],
    "#Started after": (r) => r.started && span(Math.max(Date.parse(r.started) - Date.parse(r.due), 0) / 1000),
    "#Duration": (r) => r.duration && span(r.duration),
    "#Attempts": (r) => r.attempts,
    Note: (r) => excerpt(r.note, ["failed", "retrying"].includes(word(r.outcome)) ? "note.error" : "note"),
  }, "No run has been due yet.")));
}

/** @param {Json} status */
export async function nextRuns(status) {
  const { repeat, due, expiry, window } = status.timer;
  if (!repeat || status.finished) return false;
  if (word(status.state) === "paused") return card("Next runs", empty("None until it is resumed."));
  const isAhead = Date.parse(due) > now();
  const { times = [], description } = repeat.fixedDelay ? /** @type {Json} */ ({}) : await previewAfter(repeat, isAhead ? due : now());
  const left = repeat.maxCount ? repeat.maxCount - sum([status.fired, status.deadRuns]) - 1 : Infinity; // after the present run
  /** @type {Json[]} */
  const later = times.slice(0, Math.max(left, 0)).filter((/** @type {Json} */ t) => !expiry || Date.parse(t.due) < Date.parse(expiry));
  const runs = [...(isAhead ? [{ due }] : []), ...later].slice(0, NEXT_RUNS);
  const remarks = [
    description && `Due ${description}.`,
    window && `Each run may be placed up to ${span(window)} later.`,
    repeat.fixedDelay && "Each further run counts from the ack of the one before.",
  ];
  return card("Next runs", h("div.stack", {}, h("p.quiet", {}, remarks.filter(Boolean).join(" ")),
    h("ol.story", {}, runs.map((r) => h("li", {}, time(r.due), r.notes?.map((/** @type {string} */ note) => h("p.quiet", {}, note)))))));
}

/**
 * A preview would count maxCount from its own beginning, so that is left out.
 * @param {Json} repeat @param {string | number} from
 */
const previewAfter = (repeat, from) =>
  ask("timers/preview", { repeat: { ...repeat, maxCount: undefined }, from: new Date(from).toISOString(), count: NEXT_RUNS });
