// How a timer stands. All views show it with these parts, so that a failing timer looks the same everywhere.

import { h } from "./dom.js";
import { counted, exactSpan, indented, now, word } from "./format.js";
import { badge, excerpt, queueLink } from "./parts.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * Of the states of a timer and the outcomes of a run.
 * @type {Record<string, string>}
 */
const TONES = {
  pending: "info", firing: "warn", fired: "good", dead: "bad", expired: "bad", failing: "bad", missed: "bad",
  succeeded: "good", sent: "good", failed: "bad", retrying: "warn", overdue: "warn", waiting: "info", running: "info",
};

/** A timer is marked as overdue after so long, which leaves room for a browser's clock that is a little off. */
const OVERDUE_MS = 10000;

/** @param {string} name a word, or a value of the contract such as RUN_OUTCOME_FAILED */
export const outcomeBadge = (name) => badge(word(name), TONES[word(name)]);

/**
 * A timer that has failed is not shown as merely pending.
 * @param {Json} status
 */
export function stateBadges({ state, failing, retrying, missed, nextDue }) {
  const words = [failing && "failing", missed && "missed"];
  if (word(state) !== "pending") words.push(word(state));
  else if (retrying) words.push("retrying");
  else if (!failing && !missed) words.push("pending");
  if (word(state) === "pending" && now() - Date.parse(nextDue) > OVERDUE_MS) words.push("overdue");
  return h("span.badges", {}, words.filter(Boolean).map(outcomeBadge));
}

/**
 * The error of the last attempt, which may be that of an earlier run.
 * @param {Json} status @returns {string | undefined}
 */
export const errorOf = (status) => status.lastError ?? status.lastFailureError;

/**
 * Why a timer is failing or missed, in short.
 * @param {Json} status
 */
export const cause = (status) => excerpt((status.failing && errorOf(status)) || status.missed?.reason);

/** @param {Json} status */
export const failureCount = ({ failuresInARow }) => failuresInARow && `${counted(failuresInARow, "failure")} in a row`;

/** @param {Json} timer */
export const target = ({ queue, webhook }) => (queue ? queueLink(queue) : h("span.name", { title: webhook }, webhook));

/** @param {Json} repeat */
export function rule({ every, fixedDelay, period, cron, zone = "UTC" }) {
  if (every) return `every ${exactSpan(every)}${fixedDelay ? " after the last ack" : ""}`;
  return [period ? `every ${period},` : h("code", {}, cron), ` ${zone}`];
}

/**
 * The next run by the clock of the timer's own time zone, if it has one.
 * @param {Json} status
 */
export function inItsZone({ timer, localDue, retrying }) {
  if (retrying) return "next attempt";
  return timer.local ?? (localDue && `${localDue.slice(0, 19).replace("T", " ")} ${timer.repeat?.zone ?? "UTC"}`);
}

/**
 * One mark for each recent run, the newest on the right. A hollow mark is a run that is still being retried.
 * @param {Json} status
 */
export function strip({ recentOutcomes = [], retrying }) {
  const outcomes = [...recentOutcomes].reverse().map(word);
  const marks = outcomes.map((outcome) => h(`i.${TONES[outcome] ?? "skipped"}`, { title: outcome }));
  if (retrying) {
    outcomes.push("retrying");
    marks.push(h("i.bad.open", { title: "retrying" }));
  }
  return marks.length > 0 && h("span.strip", { role: "img", "aria-label": `Recent runs: ${outcomes.join(", ")}` }, marks);
}

/**
 * The payload of a timer's status or of a dead letter.
 * @param {Json} holder
 */
export function payload({ timer, text }) {
  if (!timer.payload) return false;
  if (text) return h("pre.payload", {}, indented(text));
  return [h("small", {}, "Not text, so shown as base64:"), h("pre", {}, timer.payload)];
}
