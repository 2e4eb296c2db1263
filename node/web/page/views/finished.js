// Finds finished timers by time, queue and outcome.

import { ask, instantOf } from "../api.js";
import { h, live } from "../dom.js";
import { exactSpan } from "../format.js";
import { PAGE_ROWS, pager } from "../pager.js";
import { card, choice, excerpt, heading, searchForm, table, time, timerLink, to } from "../parts.js";
import { errorOf, stateBadges, target } from "../status.js";
import { filterField, timerTabs } from "./timers.js";

const OUTCOMES = { "": "any", fired: "fired", dead: "dead", expired: "expired", cancelled: "cancelled" };

/** @param {Record<string, string>} params */
export default function finished(params) {
  const found = live(() => find(params), 0);
  return [
    heading("Finished timers", "The newest first. The runs of a schedule are on its own page.", timerTabs("Finished")),
    searchForm("finished", found.refresh,
      filterField(params, "ID contains", "search", "order-42"),
      filterField(params, "ID starts with", "prefix", "invoice/"),
      filterField(params, "Queue", "queue", "any"),
      choice("Outcome", "outcome", OUTCOMES, params.outcome),
      filterField(params, "Finished from", "from", "-12h"),
      filterField(params, "Finished before", "before", "2030-01-31")),
    found,
  ];
}

/** @param {Record<string, string>} params */
async function find(params) {
  const { search, prefix, queue, outcome, from, before, cursor } = params;
  const { timers = [], total = 0, nextCursor, retention, warnings } = await ask("timers/listFinished", {
    search, prefix, queue, cursor,
    states: outcome ? [outcome] : [],
    finishedFrom: instantOf(from),
    finishedBefore: instantOf(before),
    limit: PAGE_ROWS,
  });
  const pages = () => pager("finished", params, { noun: "timer", rows: timers.length, total, nextCursor });
  return [
    !retention && h("p.health.info", {},
      "This namespace has no retention, so timers that are scheduled now will not be listed here.",
      h("a", { href: to("namespace") }, "Set a retention")),
    retention && warnings && h("p.health.info", {}, warnings.join(" ")),
    pages(),
    card("", table(timers, {
      ID: (t) => timerLink(t.timer.id),
      Outcome: stateBadges,
      Finished: (t) => time(t.finished),
      Target: (t) => target(t.timer),
      ...(timers.some(errorOf) && { "Last error": (t) => excerpt(errorOf(t)) }),
    }, ["No finished timers match.", retention && ` They are kept for ${exactSpan(retention)}.`])),
    timers.length > 10 && pages(),
  ];
}
