// Makes a call: decides how long an attempt may take and what may be repeated, and shows the warnings of the answer.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { camelCase, encode } = require("./codec.cjs");
const { proxyWarnings } = require("./connection.cjs");
const { METHODS } = require("./contract.cjs");
const {
  CarillonError, InvalidArgumentError, OutcomeUnknownError, QuotaExceededError, UnavailableError, invalid,
} = require("./errors.cjs");
const { noSuch } = require("./options.cjs");
const { LONGEST_TIMER_MS, tryMilliseconds } = require("./time.cjs");
const { ATTEMPT_MS, SHORTEST_WAIT_MS, Transport } = require("./transport.cjs");

/** @typedef {import("./api.js").Json} Json */
/** @typedef {Record<string, string>} Names The caller's name for each field of the contract that has another. */

/**
 * @typedef {object} Settings
 * @property {import("./connection.cjs").Cluster} cluster
 * @property {string | (() => string | Promise<string>)} token
 * @property {() => string} namespace
 * @property {number} timeout
 * @property {(message: string, error: unknown) => void} warn
 */

const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 2000;
/** @type {Record<string, number>} */
const LONGEST_WAITS_MS = { "deliveries/receive": 300_000, "clock/advance": 20_000 };
const WARNING_INTERVAL_MS = 60_000;
const WARNINGS_REMEMBERED = 1000;

class Caller {
  #transport;
  /** @type {Map<string, number>} */
  #warnedAt = new Map();

  /** @param {Settings} settings */
  constructor(settings) {
    this.settings = settings;
    this.#transport = new Transport(settings.cluster);
    for (const text of proxyWarnings(settings.cluster)) this.warnOnce(text);
  }

  close() {
    this.#transport.close();
  }

  /** @param {string} path @param {unknown} request @param {Names} [names] @returns {Promise<Json>} */
  async call(path, request, names = {}) {
    if (!Object.hasOwn(METHODS, path)) throw invalid("path", path, noSuch("call", String(path), Object.keys(METHODS)));
    let answer;
    try {
      answer = await this.#retry(path, encode(METHODS[path].request, request, this.settings.namespace()));
    } catch (error) {
      throw nameArgument(error, names);
    }
    const ofItems = (answer.results ?? []).flatMap((/** @type {Json} */ result) => result.ok?.warnings ?? []);
    for (const text of [...(answer.warnings ?? []), ...ofItems]) this.warnOnce(text);
    return answer;
  }

  /**
   * Shows each text at most once a minute.
   * @param {string} text
   */
  warnOnce(text) {
    const now = performance.now();
    if (now - (this.#warnedAt.get(text) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    if (this.#warnedAt.size >= WARNINGS_REMEMBERED) this.#warnedAt.clear();
    this.#warnedAt.set(text, now);
    this.settings.warn("carillon: warning:", text);
  }

  /**
   * All attempts send the same bytes, and so the same request ID.
   * @param {string} path @param {Json} request
   */
  async #retry(path, request) {
    const { token, timeout } = this.settings;
    const body = JSON.stringify(request);
    const idempotent = isIdempotent(path, request);
    const wait = serverWait(path, request);
    const end = performance.now() + wait + timeout;
    // What cannot be repeated, or is slow by nature, gains nothing from an early cut.
    const slow = METHODS[path].slow || "sort" in request; // a list by due time counts all its timers
    const patience = idempotent && !slow ? ATTEMPT_MS : timeout;
    const timeLeft = () => Math.max(end - wait - performance.now(), SHORTEST_WAIT_MS);
    const attemptTimeout = () => wait + Math.max(Math.min(patience, timeLeft()), SHORTEST_WAIT_MS);
    let mayRenewToken = typeof token === "function";
    let maybeApplied = false;
    let refusal;
    for (let pause = FIRST_PAUSE_MS; ; pause = Math.min(2 * pause, LONGEST_PAUSE_MS)) {
      const secret = typeof token === "function" ? await awaitToken(token(), timeLeft(), { maybeApplied }) : token;
      const post = () => this.#transport.post(path, body, secret, attemptTimeout());
      try {
        return checkSettled(await this.#transport.withSlot(path, timeLeft(), post));
      } catch (error) {
        if (!(error instanceof CarillonError)) throw error;
        maybeApplied ||= error.maybeApplied;
        if (error.reason === "TOKEN_EXPIRED" && mayRenewToken) {
          mayRenewToken = false;
          continue;
        }
        if (maybeApplied && (!idempotent || error instanceof QuotaExceededError)) throw unknownOutcome(path, error);
        const delay = Math.max(jitter(pause), retryAfter(error));
        if (error.reason === "LIMIT_REACHED") refusal = error;
        if (!error.retriable || performance.now() + delay >= end) {
          // A node that is down must not hide why the others refuse.
          throw Object.assign(error.reason === "UNREACHABLE" ? refusal ?? error : error, { maybeApplied });
        }
        await sleep(delay);
      }
    }
  }
}

/**
 * @param {string | Promise<string>} token @param {number} timeout
 * @param {{maybeApplied: boolean}} call What is known of the attempts before.
 */
async function awaitToken(token, timeout, { maybeApplied }) {
  if (typeof token === "string") return token;
  let alarm;
  const timedOut = new Promise((_, reject) => {
    alarm = setTimeout(() => {
      reject(new UnavailableError("timed out waiting for the token function", { reason: "UNREACHABLE", maybeApplied }));
    }, Math.min(timeout, LONGEST_TIMER_MS));
  });
  try {
    return await Promise.race([token, timedOut]);
  } finally {
    clearTimeout(alarm);
  }
}

/** @param {Json} answer */
function checkSettled(answer) {
  if (answer.settled?.some((/** @type {Json} */ item) => item.outcome === "SETTLE_OUTCOME_FAILED")) {
    throw new OutcomeUnknownError("it is not known whether the ack or nack was applied", { reason: "OUTCOME_UNKNOWN" });
  }
  return answer;
}

/** @param {string} path @param {InstanceType<typeof CarillonError>} cause */
function unknownOutcome(path, cause) {
  const message = `${path} may or may not have happened, and is not repeated: ${cause.message}`;
  return new OutcomeUnknownError(message, { reason: "OUTCOME_UNKNOWN", status: cause.status, cause });
}

/** @param {string} path @param {Json} request */
function isIdempotent(path, request) {
  if (path === "clock/advance") return request.by === undefined;
  if (path === "deliveries/receive") return !request.ack;
  return METHODS[path].idempotent;
}

/**
 * How long the server may hold the call because the request says so.
 * @param {string} path @param {Json} request
 */
function serverWait(path, request) {
  const longest = LONGEST_WAITS_MS[path] ?? 0;
  const asked = request.wait === undefined ? 0 : tryMilliseconds(request.wait) ?? longest;
  return asked === 0 && path === "clock/advance" ? longest : Math.min(asked, longest);
}

/**
 * Rewrites an error about a field of the contract, so that it names the argument that the caller wrote.
 * @template T
 * @param {T} error @param {Names} names @returns {T}
 */
function nameArgument(error, names) {
  if (!(error instanceof InvalidArgumentError) || !error.metadata.field) return error;
  const { field, value, limit } = error.metadata;
  const [stem] = field.split("[");
  const isUnknown = limit?.startsWith("there is no such"); // then the field is as the caller spelled it
  const contractName = isUnknown ? stem : camelCase(stem);
  const argument = (Object.hasOwn(names, contractName) ? names[contractName] : contractName) + field.slice(stem.length);
  if (argument !== field) {
    const before = error.message;
    error.metadata.argument = argument;
    const expected = before.includes(`expected ${limit}`) ? "expected " : ""; // the server has this word only in its message
    error.message = `invalid ${argument} ${value}: ${expected}${limit}`;
    error.stack = error.stack?.replace(before, () => error.message);
  }
  return error;
}

/** @param {number} pause */
function jitter(pause) {
  return (pause * (1 + Math.random())) / 2;
}

/**
 * The milliseconds that the server asks to wait.
 * @param {{metadata: Record<string, string>}} error
 */
function retryAfter(error) {
  return Number(error.metadata.retry_after_ms ?? 0);
}

module.exports = { Caller, nameArgument, jitter, retryAfter };
