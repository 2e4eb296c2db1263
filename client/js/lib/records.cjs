// What the client hands to a program: timers, deliveries and the results of writes.
"use strict";

const { Buffer } = require("node:buffer");
const { decode, enumWord } = require("./codec.cjs");
const { framesOf, messageOf } = require("./errortext.cjs");

/** @typedef {import("./api.js").Json} Json */

/** @param {Json} raw @returns {import("./api.js").Scheduled} */
function scheduledOf(raw) {
  return { ...decode("ScheduleResponse", raw), effect: enumWord("Effect", raw.effect) || undefined };
}

/** @param {Json} raw @returns {import("./api.js").Content} */
function contentOf({ id, queue = "", payload = "", contentType = "", headers = {}, labels = {} }) {
  const bytes = Buffer.from(payload, "base64");
  const text = bytes.toString();
  return { id, queue, payload: bytes, text, json: () => JSON.parse(text), contentType, headers, labels };
}

/** @param {Json} raw @returns {import("./api.js").Timer} */
function timerOf(raw) {
  const due = raw.nextDue ?? raw.timer.due;
  const details = decode("TimerStatus", raw);
  return {
    ...contentOf(raw.timer),
    state: enumWord("State", raw.state),
    due: due && new Date(due),
    revision: Number(raw.revision ?? 0),
    failedAttempts: raw.attempt ?? 0,
    lastError: messageOf(details.lastError),
    lastErrorFrames: framesOf(details.lastError),
    retrying: details.retrying,
    failing: details.failing,
    missed: details.missed,
    failuresInARow: details.failuresInARow,
    lastSuccess: details.lastSuccess,
    lastFailure: details.lastFailure,
    lastFailureError: messageOf(details.lastFailureError),
    details,
    raw,
  };
}

/** @param {Json} raw @returns {import("./api.js").DeadLetter} */
function deadLetterOf(raw) {
  const details = decode("DeadLetter", raw);
  const { key, reason, attempts, died } = details;
  const lastError = messageOf(details.lastError);
  const lastErrorFrames = framesOf(details.lastError);
  return { ...contentOf(raw.timer), key, reason, lastError, lastErrorFrames, attempts, died, details };
}

/**
 * @param {Json} raw
 * @param {() => AbortSignal} signal Few handlers use it, and it costs as much as all the rest.
 * @returns {import("./api.js").Delivery}
 */
function deliveryOf(raw, signal) {
  const { namespace = "default", attempt, last = false, token } = raw;
  const delivery = Object.assign(contentOf(raw), {
    namespace,
    due: new Date(raw.due),
    epoch: Number(raw.epoch),
    revision: Number(raw.revision),
    attempt,
    last,
    token,
    dedupKey: dedupKeyOf(raw),
    atMostOnce: raw.leaseEnd === undefined,
    wantsNote: raw.wantsNote ?? false,
  });
  return /** @type {import("./api.js").Delivery} */ (Object.defineProperty(delivery, "signal", { get: signal }));
}

/** @param {Json} delivery As the server has sent it. */
function dedupKeyOf({ namespace = "default", id, runId, due }) {
  return `${namespace}/${id}#${runId ?? Date.parse(due)}`; // a node of an older version sends no run ID
}

module.exports = { scheduledOf, timerOf, deadLetterOf, deliveryOf, dedupKeyOf };
