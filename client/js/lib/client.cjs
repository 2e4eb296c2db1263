// The client. api.d.ts describes its methods, and the type checker holds the two together.
"use strict";

const process = require("node:process");
const { cancelItems, scheduleItems, sendAtomic, sendEach } = require("./batches.cjs");
const { Caller } = require("./caller.cjs");
const { decode, enumWord } = require("./codec.cjs");
const { clusterOf, tokenFile } = require("./connection.cjs");
const { METHODS } = require("./contract.cjs");
const { NotFoundError, invalid } = require("./errors.cjs");
const { LETTER_FILTERS, advanceClock, changeLetters, pages, waitForJob } = require("./loops.cjs");
const { RequestBuilder, daysOf } = require("./newtimer.cjs");
const { checkOptions } = require("./options.cjs");
const { deadLetterOf, scheduledOf, timerOf } = require("./records.cjs");
const { inZone, milliseconds, tryMilliseconds } = require("./time.cjs");
const { WORKER_OPTIONS } = require("./worker/settings.cjs");
const { untilSignalled } = require("./worker/signals.cjs");
const { Worker, noteExtension } = require("./worker/worker.cjs");

/** @typedef {import("./api.js").Client} Api */
/** @typedef {import("./api.js").Json} Json */

const WRITE_OPTIONS = ["expectedRevision", "requestId"];
const FILTER_OPTIONS = ["queue", "labels", "states", "dueFrom", "dueBefore", "search", "failing", "missed", "recurring"];
const FILTER_NAMES = Object.fromEntries(FILTER_OPTIONS.map((name) => [`filter.${name}`, name]));
const JOB_OPTIONS = ["prefix", ...FILTER_OPTIONS, "all", "by", "to"];
const QUEUE_LIMITS = ["concurrency", "perKeyConcurrency", "perKeyRate", "rate"];
const FINISHED_OPTIONS = ["prefix", "search", "queue", "states", "finishedFrom", "finishedBefore"];
const RULE_OPTIONS = ["every", "cron", "period", "zone", "dialect", "fixedDelay", "except", "start", "end"];

/** @implements {Api} */
class Client {
  #caller;

  /** @param {import("./api.js").Options | string} [options] */
  constructor(options = {}) {
    const { env } = process;
    /** @type {import("./api.js").Options} */
    const given = typeof options === "string" ? { url: options } : options;
    checkOptions(given, ["url", "token", "tokenFile", "namespace", "tls", "timeout", "warn"]);
    if (given.token && given.tokenFile) throw invalid("tokenFile", given.tokenFile, "expected either token or tokenFile");
    this.namespace = given.namespace ?? env.CARILLON_NAMESPACE ?? "";
    this.#caller = new Caller({
      cluster: clusterOf(given.url || env.CARILLON_URL || "127.0.0.1:7480", given.tls ?? env.CARILLON_TLS ?? ""),
      token: given.tokenFile ? tokenFile(given.tokenFile) : given.token ?? env.CARILLON_TOKEN ?? "",
      namespace: () => this.namespace,
      timeout: milliseconds("timeout", given.timeout ?? 30_000),
      warn: given.warn ?? ((message, error) => console.warn("%s", message, error)), // an ID may have a % in it
    });
  }

  close() {
    this.#caller.close();
  }

  /** @type {Api["call"]} */
  call(path, request = {}) {
    return this.#caller.call(path, request);
  }

  /**
   * A call with a typed answer.
   * @param {string} path @param {Json} request @param {import("./caller.cjs").Names} [names]
   */
  async #typed(path, request, names) {
    return decode(METHODS[path].response, await this.#caller.call(path, request, names));
  }

  // One timer.

  /** @type {Api["schedule"]} */
  schedule(id, timer) {
    return this.#write("timers/schedule", id, timer);
  }

  /** @type {Api["touch"]} */
  touch(id, timer) {
    return this.#write("timers/touch", id, timer);
  }

  /** @type {Api["apply"]} */
  apply(id, timer) {
    return this.#write("timers/apply", id, timer);
  }

  /** @param {string} path @param {string} id @param {unknown} timer */
  async #write(path, id, timer) {
    const builder = new RequestBuilder(timer);
    for (const text of builder.warnings) this.#caller.warnOnce(text);
    return scheduledOf(await this.#caller.call(path, builder.request(id), builder.names));
  }

  /** @type {Api["reschedule"]} */
  async reschedule(id, options) {
    const { after, at, zone, ...write } = checkOptions(options, ["after", "at", "zone", ...WRITE_OPTIONS]);
    if ((after === undefined) === (at === undefined)) throw invalid("after", after, "expected either after or at");
    const request = { id, delay: after, due: inZone(at, zone) ?? at, ...write };
    return this.#typed("timers/reschedule", request, { delay: "after", due: "at" });
  }

  /** @type {Api["pause"]} */
  async pause(id, options = {}) {
    return this.#typed("timers/pause", { id, ...checkOptions(options, ["freeze", ...WRITE_OPTIONS]) });
  }

  /** @type {Api["resume"]} */
  async resume(id, options = {}) {
    return this.#typed("timers/resume", { id, ...checkOptions(options, WRITE_OPTIONS) });
  }

  /** @type {Api["fire"]} */
  async fire(id, options = {}) {
    return this.#typed("timers/fireNow", { id, ...checkOptions(options, WRITE_OPTIONS) });
  }

  /** @type {Api["cancelOutcome"]} */
  async cancelOutcome(id, options = {}) {
    return (await this.#typed("timers/cancel", { id, ...checkOptions(options, WRITE_OPTIONS) })).outcome;
  }

  /** @type {Api["cancel"]} */
  async cancel(id, options) {
    const write = typeof options === "number" ? {} : options; // ids.map(client.cancel, client) passes an index
    return (await this.cancelOutcome(id, write).catch(nullIfNotFound)) === "cancelled";
  }

  /** @type {Api["get"]} */
  async get(id) {
    const answer = await this.#caller.call("timers/get", { id }).catch(nullIfNotFound);
    return answer && timerOf(answer.timer);
  }

  /** @type {Api["explain"]} */
  async explain(id) {
    const answer = await this.#caller.call("timers/explain", { id });
    return { timer: timerOf(answer.timer), events: decode("ExplainResponse", answer).events };
  }

  /** @type {Api["runs"]} */
  async runs(id) {
    return (await this.#typed("timers/listRuns", { id })).runs;
  }

  // Many timers.

  /** @type {Api["list"]} */
  async *list(options = {}) {
    const { prefix, sort, ...filter } = checkOptions(options, ["prefix", "sort", ...FILTER_OPTIONS]);
    for await (const page of pages(this.#caller, "timers/list", { prefix, sort, filter }, FILTER_NAMES)) {
      yield* (page.timers ?? []).map(timerOf);
    }
  }

  /** @type {Api["finished"]} */
  async *finished(options = {}) {
    for await (const page of pages(this.#caller, "timers/listFinished", checkOptions(options, FINISHED_OPTIONS))) {
      yield* (page.timers ?? []).map(timerOf);
    }
  }

  /** @type {Api["count"]} */
  async count(options = {}) {
    const { prefix, ...filter } = checkOptions(options, ["prefix", ...FILTER_OPTIONS]);
    return (await this.#typed("timers/count", { prefix, filter }, FILTER_NAMES)).count;
  }

  /** @type {Api["preview"]} */
  async preview(options) {
    const { from, count, ...rule } = checkOptions(options, [...RULE_OPTIONS, "from", "count"]);
    const { parts, names } = new RequestBuilder(rule);
    return this.#typed("timers/preview", { repeat: parts.repeat, from: inZone(from, rule.zone) ?? from, count }, names);
  }

  /** @type {Api["forecast"]} */
  async forecast(options = {}) {
    checkOptions(options, ["queue", "from", "step", "steps"]);
    return this.#typed("cluster/forecast", { namespace: this.namespace || "default", ...options });
  }

  /** @type {Api["scheduleBatch"]} */
  async scheduleBatch(timers) {
    const items = scheduleItems(this.#caller, timers);
    await sendEach(this.#caller, "timers/scheduleBatch", items);
    return items.map(({ error, answer = {} }) => error ?? scheduledOf(answer));
  }

  /** @type {Api["scheduleAtomic"]} */
  async scheduleAtomic(timers) {
    return (await sendAtomic(this.#caller, "timers/scheduleBatch", scheduleItems(this.#caller, timers))).map(scheduledOf);
  }

  /** @type {Api["cancelBatch"]} */
  async cancelBatch(ids) {
    const items = cancelItems(this.#caller, ids);
    await sendEach(this.#caller, "timers/cancelBatch", items);
    return items.map(({ error, answer }) => error ?? enumWord("CancelOutcome", answer?.outcome));
  }

  /** @type {Api["cancelAtomic"]} */
  async cancelAtomic(ids) {
    const answers = await sendAtomic(this.#caller, "timers/cancelBatch", cancelItems(this.#caller, ids));
    return answers.map((answer) => enumWord("CancelOutcome", answer.outcome));
  }

  // Workers.

  /** @type {Api["work"]} */
  async work(queues, handler, options = {}) {
    const { signal, ...others } = checkOptions(options, [...WORKER_OPTIONS, "signal"]);
    if (signal?.aborted) return;
    const worker = new Worker(this.#caller.settings, queues, handler, others);
    const stop = () => worker.requestStop();
    if (!signal) return untilSignalled(worker.done, stop);
    signal.addEventListener("abort", stop);
    await worker.done.finally(() => signal.removeEventListener("abort", stop));
  }

  /** @type {Api["worker"]} */
  worker(queues, handler, options = {}) {
    const worker = new Worker(this.#caller.settings, queues, handler, checkOptions(options, WORKER_OPTIONS));
    worker.done.catch((error) => this.#caller.settings.warn("carillon: the worker has ended:", error));
    return worker;
  }

  /** @type {Api["extend"]} */
  async extend(delivery, lease) {
    noteExtension(delivery, { lease: tryMilliseconds(lease) ?? 0 });
    const items = [{ token: delivery.token, lease }];
    const { results } = await this.#caller.call("deliveries/extendLease", { items }, { "items.lease": "lease" });
    noteExtension(delivery, { leaseEnd: results[0].leaseEnd });
    return "leaseEnd" in results[0];
  }

  // Queues and dead letters.

  /** @type {Api["queues"]} */
  async *queues() {
    for await (const page of pages(this.#caller, "queues/list", {})) yield* decode("ListQueuesResponse", page).queues;
  }

  /** @type {Api["listWorkers"]} */
  async listWorkers(options = {}) {
    return this.#typed("queues/listWorkers", checkOptions(options, ["queue"]));
  }

  /** @type {Api["setQueue"]} */
  async setQueue(queue, limits) {
    const names = Object.fromEntries(QUEUE_LIMITS.map((name) => [`settings.${name}`, name]));
    return this.#typed("queues/set", { queue, settings: checkOptions(limits, QUEUE_LIMITS) }, names);
  }

  /** @type {Api["pauseQueue"]} */
  async pauseQueue(queue, options = {}) {
    return this.#typed("queues/pause", { queue, ...checkOptions(options, ["for"]) });
  }

  /** @type {Api["resumeQueue"]} */
  resumeQueue(queue) {
    return this.#typed("queues/resume", { queue });
  }

  /** @type {Api["deadLetters"]} */
  async *deadLetters(options = {}) {
    checkOptions(options, [...LETTER_FILTERS, "newestFirst"]);
    for await (const page of pages(this.#caller, "deliveries/listDeadLetters", options)) {
      yield* (page.letters ?? []).map(deadLetterOf);
    }
  }

  /** @type {Api["errorGroups"]} */
  async errorGroups(options = {}) {
    const request = { ...checkOptions(options, ["queue", "search"]), newestFirst: true, groupErrors: true, limit: 1 };
    return (await this.#typed("deliveries/listDeadLetters", request)).groups;
  }

  /** @type {Api["redrive"]} */
  redrive(which) {
    return changeLetters(this.#caller, "deliveries/redrive", "redriven", which);
  }

  /** @type {Api["purge"]} */
  purge(which) {
    return changeLetters(this.#caller, "deliveries/purge", "purged", which);
  }

  // Calendars.

  /** @type {Api["calendars"]} */
  async calendars() {
    return (await this.#typed("calendars/list", {})).calendars;
  }

  /** @type {Api["setCalendar"]} */
  async setCalendar(name, content) {
    const { days, ...file } = checkOptions(content, ["days", "ical", "only", "skip"]);
    return this.#typed("calendars/put", { name, days: daysOf("days", days ?? []), ...file });
  }

  /** @type {Api["deleteCalendar"]} */
  deleteCalendar(name) {
    return this.#typed("calendars/delete", { name });
  }

  // Jobs.

  /** @type {Api["jobs"]} */
  async jobs() {
    return (await this.#typed("jobs/list", {})).jobs;
  }

  /** @type {Api["planJob"]} */
  async planJob(action, options) {
    const { prefix, all, by, to, ...filter } = checkOptions(options, JOB_OPTIONS);
    return this.#typed("jobs/plan", { action, prefix, filter, all, by, to }, FILTER_NAMES);
  }

  /** @type {Api["startJob"]} */
  async startJob(action, options) {
    const { prefix, all, by, to, requestId, ...filter } = checkOptions(options, [...JOB_OPTIONS, "requestId"]);
    return this.#typed("jobs/start", { action, prefix, filter, all, by, to, requestId }, FILTER_NAMES);
  }

  /** @type {Api["waitJob"]} */
  async waitJob(name, options = {}) {
    const { timeout = Infinity } = checkOptions(options, ["timeout"]);
    return waitForJob(() => this.jobs(), name, milliseconds("timeout", timeout));
  }

  /** @type {Api["stopJob"]} */
  stopJob(name) {
    return this.#typed("jobs/stop", { name });
  }

  /** @type {Api["undoJob"]} */
  undoJob(name) {
    return this.#typed("jobs/undo", { name });
  }

  // The clock.

  /** @type {Api["now"]} */
  async now() {
    return (await this.#typed("clock/get", {})).now;
  }

  /** @type {Api["advanceClock"]} */
  async advanceClock(target, options = {}) {
    const { timeout = this.#caller.settings.timeout } = checkOptions(options, ["timeout"]);
    return advanceClock(this.#caller, target, milliseconds("timeout", timeout));
  }
}

/** @param {unknown} error */
function nullIfNotFound(error) {
  if (!(error instanceof NotFoundError)) throw error;
  return null;
}

module.exports = { Client };
