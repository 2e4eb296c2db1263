// Operations that need several calls: lists in pages, dead letters, waiting for a job, and advancing a test clock.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { decode } = require("./codec.cjs");
const { StillWaitingError, invalid } = require("./errors.cjs");
const { checkOptions, isObject } = require("./options.cjs");
const { milliseconds } = require("./time.cjs");

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./caller.cjs").Caller} Caller */

const MAX_KEYS = 1000;
const LETTER_FILTERS = ["queue", "search", "errorGroup"];

/**
 * @param {Caller} caller @param {string} path @param {Json} request @param {import("./caller.cjs").Names} [names]
 * @returns {AsyncGenerator<Json>}
 */
async function* pages(caller, path, request, names) {
  let page = await caller.call(path, request, names);
  yield page;
  while (page.nextCursor) {
    page = await caller.call(path, { ...request, cursor: page.nextCursor }, names);
    yield page;
  }
}

/**
 * Redrives or purges. To the server no keys mean all; an empty list must not come to mean that.
 * @param {Caller} caller @param {string} path @param {string} counter @param {import("./api.js").DeadLetterSelection} which
 * @returns {Promise<import("./api.js").DeadLetterResult>}
 */
async function changeLetters(caller, path, counter, which) {
  /** @type {Json} */
  const { all, ...filters } = isObject(which) ? checkOptions(which, ["all", ...LETTER_FILTERS]) : {};
  if (!Array.isArray(which) && all !== true) throw invalid("keys", which, "expected an array of keys, or { all: true }");
  const waiting = Array.isArray(which) ? [...which] : [];
  const failed = new Map();
  let count = 0;
  let more = all === true;
  while (waiting.length > 0 || more) {
    const answer = await caller.call(path, { keys: waiting.splice(0, MAX_KEYS), ...filters });
    const changed = Number(answer[counter] ?? 0);
    count += changed;
    for (const letter of answer.failed ?? []) failed.set(letter.key, decode("LetterError", letter));
    more = all === true && changed > 0 && answer.more === true;
  }
  return { count, failed: [...failed.values()] };
}

/** @param {() => Promise<import("./api.js").Job[]>} jobs @param {string} name @param {number} timeout */
async function waitForJob(jobs, name, timeout) {
  const end = performance.now() + timeout;
  for (let pause = 50; ; pause = Math.min(2 * pause, 1000)) {
    const job = (await jobs()).find((one) => one.name === name);
    if (!job) throw invalid("name", name, "expected a job that is running or has ended within the last hour");
    if (job.state !== "running" && job.state !== "undoing") return job;
    if (performance.now() + pause > end) {
      throw new StillWaitingError(`job ${name} is still ${job.state}`, { reason: "STILL_WAITING" });
    }
    await sleep(pause);
  }
}

/** @param {Caller} caller @param {unknown} target @param {number} patience @returns {Promise<Date>} */
async function advanceClock(caller, target, patience) {
  // The calls below are repeated, so they need a target that does not count from a clock that moves.
  const isAbsolute = typeof target === "object" || (typeof target === "string" && /^\s*\d{4}-/.test(target));
  let to = target;
  if (!isAbsolute) {
    const by = milliseconds("by", target);
    to = new Date(Date.parse((await caller.call("clock/get", {})).now) + by);
  }
  let last = "";
  let movedAt = performance.now();
  for (;;) {
    const wait = Math.max(Math.min(patience / 4, 1000), 10);
    const { now, waitsFor } = await caller.call("clock/advance", { to, wait }, { to: isAbsolute ? "to" : "by" });
    if (!waitsFor) return new Date(now);
    const state = `the clock stands at ${now} and waits for ${waitsFor}`;
    if (state !== last) {
      last = state;
      movedAt = performance.now();
    } else if (performance.now() - movedAt >= patience) {
      throw new StillWaitingError(state, { reason: "STILL_WAITING" });
    }
  }
}

module.exports = { LETTER_FILTERS, pages, changeLetters, waitForJob, advanceClock };
