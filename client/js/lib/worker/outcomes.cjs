// Turns the end of a handler into what the cluster is told: a note, or a nack.
"use strict";

const { inspect, types } = require("node:util");
const { Refuse, RetryAfter } = require("../errors.cjs");
const { cut, errorText } = require("../errortext.cjs");
const { noteJson } = require("../json.cjs");
const { spanText } = require("../time.cjs");

const MAX_NOTE_BYTES = 200;
/** Causes can form a cycle. */
const MAX_CAUSES = 4;

/**
 * Logs a failure, and makes its nack. Refuse and RetryAfter are a handler's decisions, so they get no frames.
 * @param {import("../api.js").Delivery} delivery @param {unknown} error
 * @param {(message: string, error: unknown) => void} warn @returns {import("../api.js").Json}
 */
function nackOf({ id, attempt }, error, warn) {
  if (!(error instanceof Refuse || error instanceof RetryAfter)) {
    warn(`carillon: attempt ${attempt} of ${JSON.stringify(id)} has failed:`, error);
    return { error: errorText(describe(error), types.isNativeError(error) ? String(error.stack) : "") };
  }
  const nack = { error: errorText(describe(error)) };
  if (!(error instanceof RetryAfter)) return { ...nack, dead: true };
  try {
    return { ...nack, delay: spanText("delay", error.delay) };
  } catch (wrong) {
    warn(`carillon: the RetryAfter of ${JSON.stringify(id)} is refused, so its back-off counts:`, wrong);
    return nack;
  }
}

/**
 * A handler's result as a note. An instance of a class gives none: it is likely to be what the handler's last call happened
 * to return. This never throws, because the handler has succeeded.
 * @param {unknown} result
 */
function noteOf(result) {
  try {
    if (result === undefined || result === null) return undefined;
    const plain = [Object.prototype, Array.prototype, null];
    if (typeof result === "object" && !plain.includes(Object.getPrototypeOf(result))) return undefined;
    const text = typeof result === "string" || typeof result === "bigint" || typeof result === "number"
      ? String(result)
      : noteJson(result);
    return cut(text, MAX_NOTE_BYTES);
  } catch {
    return undefined;
  }
}

/**
 * An error with its causes: a failed fetch says what happened only there. Anything can be thrown, also what has no toString.
 * @param {unknown} error @returns {string}
 */
function describe(error, causesLeft = MAX_CAUSES) {
  if (!types.isNativeError(error)) return typeof error === "string" ? error : inspect(error);
  const cause = error.cause ?? (error instanceof AggregateError ? error.errors[0] : undefined);
  if (cause === undefined || causesLeft === 0) return String(error);
  return `${error}; caused by ${describe(cause, causesLeft - 1)}`;
}

module.exports = { nackOf, noteOf, describe };
