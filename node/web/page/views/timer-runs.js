// The past and the next runs on a timer's page.

import { ask, localZone } from "../api.js";
import { h } from "../dom.js";
import { count, now, span, sum, word } from "../format.js";
import { card, cardWith, empty, excerpt, table, time } from "../parts.js";
import { inZone, outcomeBadge, strip } from "../status.js";

/** @typedef {import("../api.js").Json} Json */

const NEXT_RUNS = 5;

/** @param {Json} status */
export async function pastRuns(status) {
  const { id, keepRuns, repeat } = status.timer;
  if (!keepRuns) {
    const hint = "This schedule keeps no runs. Turn that on under “Runs and notices”.";
    return repeat && !status.finished && card("Runs", h("p.quiet", {}, hint));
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
  const { repeat, due, window } = status.timer;
  if (!repeat || status.finished) return false;
  if (word(status.state) === "paused") return card("Next runs", empty("None until it is resumed."));
  const isAhead = Date.parse(due) > now();
  const { later, description } = await runsAfter(status, isAhead ? Date.parse(due) : now());
  const runs = [...(isAhead ? [{ due, local: status.localDue }] : []), ...later].slice(0, NEXT_RUNS);
  const { zone = "UTC" } = repeat;
  const otherZone = !repeat.every && zone !== localZone ? zone : undefined;
  const remarks = [
    description && `Due ${description}${repeat.every ? "" : `, in ${zone}`}.`,
    window && `Each run may be placed up to ${span(window)} later.`,
    repeat.fixedDelay && "Each further run counts from the ack of the one before.",
  ];
  return card("Next runs", h("div.stack", {},
    h("p.quiet", {}, remarks.filter(Boolean).join(" ")),
    h("ol.story", {}, runs.map((run) => nextRunLine(run, otherZone)))));
}

/** @param {Json} run @param {string} [zone] that of the rule, if it is not the browser's */
const nextRunLine = ({ due, local, notes = [] }, zone) => h("li", {},
  time(due),
  zone && local && h("small.block", {}, inZone(local, zone)),
  notes.map((/** @type {string} */ note) => h("p.quiet", {}, note)));

/**
 * The runs that follow the present one. A preview knows neither the timer's expiry nor how many runs it has had.
 * @param {Json} status @param {number} from @returns {Promise<{later: Json[], description?: string}>}
 */
async function runsAfter({ timer, fired, deadRuns }, from) {
  const { maxCount = Infinity, ...repeat } = timer.repeat;
  if (repeat.fixedDelay) return { later: [] };
  const preview = await ask("timers/preview", { repeat, from: new Date(from).toISOString(), count: NEXT_RUNS });
  const left = Math.max(maxCount - sum([fired, deadRuns]) - 1, 0);
  const expiry = timer.expiry ? Date.parse(timer.expiry) : Infinity;
  const later = /** @type {Json[]} */ (preview.times ?? []).slice(0, left).filter((run) => Date.parse(run.due) < expiry);
  return { later, description: preview.description };
}
