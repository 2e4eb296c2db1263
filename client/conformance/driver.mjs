// The conformance driver of the JavaScript SDK. runner_test.go explains drivers.

import { once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { CarillonError, Client, NotFoundError, Refuse, RetryAfter, parseNotice } from "../js/carillon.mjs";

const SLOW_MS = 200;

/** @typedef {import("../js/carillon.mjs").Scheduled} Scheduled */

/** @type {Record<string, (c: Client, args: any) => Promise<unknown>>} */
const CALLS = {
  schedule: (c, { id, ...timer }) => c.schedule(id, timer).then(scheduled),
  touch: (c, { id, ...timer }) => c.touch(id, timer).then(scheduled),
  apply: (c, { id, ...timer }) => c.apply(id, timer).then(scheduled),
  reschedule: (c, { id, at }) => c.reschedule(id, { at }),
  pause: (c, { id }) => c.pause(id),
  resume: (c, { id }) => c.resume(id),
  fire: (c, { id }) => c.fire(id),
  cancel: (c, { id }) => c.cancelOutcome(id),
  async get(c, { id }) {
    const timer = await c.get(id);
    if (!timer) throw new NotFoundError("get has returned null", { reason: "TIMER_NOT_FOUND" });
    const { state, due, text, retrying, failing, missed } = timer;
    return { state, due: due?.getTime(), payload: text, retrying, failing, missed: missed?.reason ?? "" };
  },
  explain: async (c, { id }) => (await c.explain(id)).events.map(({ kind }) => kind),
  count: (c) => c.count(),
  list: (c, filter) => collect(c.list(filter), ({ id }) => id),
  finished: (c, filter) => collect(c.finished(filter), ({ id }) => id),
  runs: (c, { id }) => c.runs(id),
  notices: (c) => collect(c.list({ queue: "ops" }), ({ payload }) => {
    const { kind, id, failuresInARow, error, reason } = parseNotice(payload);
    return { kind, id, failures: failuresInARow, cause: error + reason };
  }),
  error_groups: (c, filter) => c.errorGroups(filter),
  set_queue: async (c, { queue, rate }) => (await c.setQueue(queue, { rate })).settings?.rate,
  schedule_batch: async (c, { timers }) => (await c.scheduleBatch(timers)).map(itemResult),
  cancel_batch: async (c, { ids }) => (await c.cancelBatch(ids)).map(itemResult),
  schedule_atomic: (c, { timers }) => c.scheduleAtomic(timers),
  cancel_atomic: (c, { ids }) => c.cancelAtomic(ids),
  dead_letters: (c, options) => collect(c.deadLetters(options), (letter) => ({ ...letter, last_error: letter.lastError })),
  redrive: async (c) => (await c.redrive({ all: true })).count,
  purge: async (c, filter) => (await c.purge({ all: true, ...filter })).count,
  pause_queue: (c, { queue }) => c.pauseQueue(queue),
  resume_queue: (c, { queue }) => c.resumeQueue(queue),
  list_workers: async (c, filter) => (await c.listWorkers(filter)).workers,
  set_calendar: (c, { name, days }) => c.setCalendar(name, { days }),
  run_job: async (c, { action, prefix }) => c.waitJob((await c.startJob(action, { prefix })).name),
};

/** It lives from one connect to the next. */
class Driver {
  stop = new AbortController();
  release = new AbortController();
  released = once(this.release.signal, "abort");
  /** @type {unknown} */
  worker = null;
  /** @type {unknown[]} */
  handled = [];
  log = "";

  /** @param {import("../js/carillon.mjs").Options} options */
  constructor(options) {
    this.client = new Client({ ...options, warn: (message, detail) => (this.log += `${message} ${detail}\n`) });
  }

  close() {
    this.release.abort();
    this.stop.abort();
    this.client.close();
  }

  /** @param {string} op @param {any} args */
  perform(op, args) {
    switch (op) {
      case "work":
        return this.work(args);
      case "stop":
        return this.stop.abort();
      case "release":
        return this.release.abort();
      case "worker":
      case "handled":
      case "log":
        return this[op];
      default:
        return CALLS[op](this.client, args);
    }
  }

  /** @param {import("../js/carillon.mjs").WorkerOptions} options */
  work(options) {
    this.stop = new AbortController();
    this.worker = "running";
    this.client.work("q", (delivery) => this.handle(delivery), { ...options, signal: this.stop.signal })
      .then(() => "ended", failure)
      .then((state) => (this.worker = state));
  }

  /** @param {import("../js/carillon.mjs").Delivery} delivery */
  async handle({ id, attempt, dedupKey, due, text }) {
    this.handled.push({ id, attempt, key: dedupKey, early: Date.now() < due.getTime() });
    const action = text.split(" ").slice(0, attempt).at(-1);
    if (action === "fail") throw new Error("failed");
    if (action === "retry") throw new RetryAfter(0);
    if (action === "refuse") throw new Refuse("never");
    if (action === "slow") await sleep(SLOW_MS);
    if (action === "hold") await this.released;
    return action === "long" ? "ü".repeat(300) : `ü${attempt}`;
  }
}

/** @param {Scheduled} result */
function scheduled({ due, revision, kept, effect }) {
  return { due: due.getTime(), revision, kept, effect };
}

/** @param {Scheduled | string | CarillonError} item */
function itemResult(item) {
  if (item instanceof CarillonError) return item.reason;
  return typeof item === "string" ? item : "ok";
}

/** @param {unknown} error */
function failure(error) {
  if (!(error instanceof CarillonError)) throw error;
  return { error: error.reason, message: error.message };
}

/** @template T @param {AsyncIterable<T>} items @param {(item: T) => unknown} convert */
async function collect(items, convert) {
  const converted = [];
  for await (const item of items) converted.push(convert(item));
  return converted;
}

/**
 * Parses a request. The scenarios spell options as Python does.
 * @param {string} line
 */
function parse(line) {
  return JSON.parse(line.replace(/_([a-z])(?=[a-z_]*":)/g, (_, letter) => letter.toUpperCase()));
}

let driver = new Driver({});
for await (const line of createInterface({ input: process.stdin })) {
  const { op, args } = parse(line);
  let result;
  try {
    if (op === "connect") {
      driver.close();
      driver = new Driver(args);
    } else {
      result = await driver.perform(op, args);
    }
  } catch (error) {
    result = failure(error);
  }
  console.log(JSON.stringify(result ?? null));
}
driver.close();
