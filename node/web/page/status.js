// How a timer stands. All views show it with these parts, so that a failing timer looks the same everywhere.

import { localZone } from "./api.js";
import { h } from "./dom.js";
import { counted, exactSpan, indented, now, span, word } from "./format.js";
import { badge, excerpt, queueLink, time } from "./parts.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * Of the states of a timer and the outcomes of a run.
 * @type {Record<string, string>}
 */
const TONES = {
  pending: "info", firing: "warn", fired: "good", dead: "bad", expired: "bad", failing: "bad", missed: "bad",
  succeeded: "good", sent: "info", failed: "bad", retrying: "warn", overdue: "warn", waiting: "info", running: "info",
};

/** A timer is marked as overdue after so long, which leaves room for a browser's clock that is a little off. */
const OVERDUE_MS = 10000;

/** @param {Json} status */
const isOverdue = (status) => word(status.state) === "pending" && now() - Date.parse(status.nextDue) > OVERDUE_MS;

/** @param {string} name a word, or a value of the contract such as RUN_OUTCOME_FAILED */
export const outcomeBadge = (name) => badge(word(name), TONES[word(name)]);

/**
 * A timer that has failed is not shown as merely pending. It gets the two words that matter most.
 * @param {Json} status
 */
export function stateBadges(status) {
  const { state, failing, retrying, missed } = status;
  const words = [failing && "failing", missed && "missed"];
  if (word(state) !== "pending") words.push(word(state));
  else if (retrying) words.push("retrying");
  else if (!failing && !missed) words.push("pending");
  if (isOverdue(status)) words.push("overdue");
  return h("span.badges", {}, words.filter(Boolean).slice(0, 2).map(outcomeBadge));
}

/**
 * The error of the last attempt, which may be that of an earlier run.
 * @param {Json} status @returns {string | undefined}
 */
export const errorOf = (status) => status.lastError ?? status.lastFailureError;

/**
 * Whether its deadline has passed since it last failed. The reason for that is then the newest that is known.
 * @param {Json} status
 */
export const missedLast = ({ missed, lastFailure }) => missed && !(Date.parse(lastFailure) > Date.parse(missed.at));

/**
 * Why a timer is failing or missed, in short.
 * @param {Json} status
 */
export const cause = (status) => excerpt(missedLast(status) ? status.missed.reason : status.failing && errorOf(status));

/** @param {Json} status */
export const failureCount = ({ failuresInARow }) => failuresInARow && `${counted(failuresInARow, "failure")} in a row`;

/**
 * A list shows only the host and the path of a webhook, because the rest of a URL may hold a secret.
 * @param {Json} timer
 */
export function target({ queue, webhook = "" }) {
  if (queue) return queueLink(queue);
  const [, host, path] = /^\w+:\/\/(?:[^/?#]*@)?([^/?#]*)([^?#]*)/.exec(webhook) ?? [];
  return h("span.name", {}, host, h("wbr"), path && h("small", {}, path));
}

/** @param {Json} repeat */
export function rule({ every, fixedDelay, period, cron, zone = "UTC" }) {
  if (every) return `every ${exactSpan(every)}${fixedDelay ? " after the last ack" : ""}`;
  return [period ? `every ${period},` : h("code", {}, cron), ` ${zone}`];
}

/**
 * The time by which a list sorts a timer, with what it means if that is not plain.
 * @param {Json} status
 */
export function nextDue(status) {
  if (status.timeLeft) return h("small", {}, `${span(status.timeLeft)} after it is resumed`);
  const due = status.finished ? undefined : status.nextDue ?? status.retryDue ?? status.timer.due;
  return [time(due), h("small.block", {}, dueRemark(status))];
}

/** @param {Json} status */
function dueRemark(status) {
  const { timer, state, localDue, retrying } = status;
  if (word(state) === "paused") return "once it is resumed";
  if (isOverdue(status)) return "still waiting";
  if (retrying) return "next attempt";
  const zone = timer.repeat?.zone ?? "UTC";
  return timer.local ?? (localDue && zone !== localZone && inZone(localDue, zone));
}

/**
 * A time by the clock of a timer's own time zone.
 * @param {string} local in RFC 3339 @param {string} zone
 */
export const inZone = (local, zone) => `${local.slice(0, 19).replace("T", " ")} ${zone}`;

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
