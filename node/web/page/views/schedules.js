// The recurring timers, each with its next run, its last result and its recent runs.

import { ask } from "../api.js";
import { h, live, SCANNING } from "../dom.js";
import { relative } from "../format.js";
import { PAGE_ROWS, pager } from "../pager.js";
import { card, heading, searchForm, table, timerLink, to } from "../parts.js";
import { cause, missedLast, nextDue, outcomeBadge, rule, stateBadges, strip, target } from "../status.js";
import { filterField, filterOf, stateChoice } from "./timers.js";

/** @typedef {import("../api.js").Json} Json */

/** @param {Record<string, string>} params */
export default function schedules(params) {
  const found = live(() => find(params), 10000, SCANNING);
  return [
    heading("Schedules", "The recurring timers, sorted by their next run."),
    searchForm("schedules", found.refresh,
      filterField(params, "ID contains", "search", "nightly"),
      filterField(params, "ID starts with", "prefix", "report/"),
      filterField(params, "Labels", "labels", "team=billing"),
      filterField(params, "Queue", "queue", "any"),
      stateChoice(params)),
    found,
  ];
}

/** @param {Record<string, string>} params */
async function find(params) {
  const { prefix, cursor } = params;
  const filter = { ...filterOf(params), recurring: true };
  const request = { prefix, filter, sort: "due", cursor, limit: PAGE_ROWS };
  const { timers = [], total = 0, nextCursor } = await ask("timers/list", request);
  const pages = () => pager("schedules", params, { noun: "schedule", rows: timers.length, total, nextCursor });
  const none = Object.keys(params).length ? "No schedules match."
    : ["No schedules yet. ", h("a", { href: to("schedule") }, "Create one.")];
  return [pages(), card("", table(timers, {
    Schedule: ({ timer }) => [
      timerLink(timer.id),
      h("small.block", {}, rule(timer.repeat)),
      h("small.target", {}, h("span.whole", {}, "to"), target(timer)),
    ],
    State: stateBadges,
    "Next run": nextDue,
    "Last result": (t) => [lastResult(t), cause(t)],
    "Recent runs": recentRuns,
  }, none)), timers.length > 10 && pages()];
}

/** @param {Json} status */
function lastResult(status) {
  if (missedLast(status)) return result("missed", status.missed.at);
  if (status.failuresInARow) return result("failed", status.lastFailure);
  return status.lastSuccess ? result("succeeded", status.lastSuccess) : h("small.none", {}, "none yet");
}

/** @param {string} outcome @param {string} at */
const result = (outcome, at) => h("span.whole", {}, outcomeBadge(outcome), " ", h("small", {}, relative(at)));

/** @param {Json} status */
function recentRuns(status) {
  const href = to("timer", { id: status.timer.id });
  if (!status.timer.keepRuns) return h("small.none", {}, "not kept");
  return status.recentOutcomes || status.retrying ? h("a", { href }, strip(status)) : h("small.none", {}, "none yet");
}
