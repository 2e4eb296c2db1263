// A client of Carillon, the timer service, over HTTP. One file, for Node.js 18 and later.
//
//   const c = new Client();
//   await c.schedule("order-42/expire", { after: "30m", queue: "orders", payload: { order: 42 } });
//   await c.work("orders", (d) => console.log(d.id, d.json()));

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {string | number} Span A duration: "1h30m", or milliseconds. */
/** @typedef {string | Date} Instant "2030-01-31 08:00 Europe/Berlin", "2h" from now, or a Date. */
/** @typedef {Record<string, any>} Json */
/** @typedef {"pending" | "firing" | "paused" | "fired" | "cancelled" | "dead" | "expired"} State */

/**
 * @typedef {object} Options url, token, namespace and tls default to $CARILLON_URL, $CARILLON_TOKEN and so on.
 * @property {string | string[]} [url] The HTTP ports of one or several nodes.
 * @property {string | (() => string | Promise<string>)} [token]
 * @property {string} [namespace]
 * @property {string} [tls] A folder with ca.crt, and perhaps tls.crt and tls.key.
 * @property {number} [timeout] For how many milliseconds a call is tried, node by node and under one request ID: 30,000.
 * @property {(message: string, error: unknown) => void} [warn] Hears what fails in a worker; console.warn by default.
 */

/**
 * @typedef {object} NewTimer
 * @property {Span} [after]
 * @property {Instant} [at]
 * @property {Span} [every]
 * @property {string} [cron]
 * @property {string} [zone]
 * @property {string} [queue]
 * @property {string} [webhook]
 * @property {string} [key]
 * @property {number} [priority]
 * @property {unknown} [payload] A text, a Uint8Array, or anything else as JSON.
 * @property {string} [contentType]
 * @property {Record<string, string>} [labels]
 * @property {Record<string, string>} [headers]
 * @property {Span} [lease]
 * @property {number} [maxAttempts]
 * @property {"fail" | "replace" | "keep"} [ifExists]
 * @property {string} [requestId]
 * @property {Json} [fields] Others of the contract's Timer.
 */

/**
 * @typedef {object} Scheduled
 * @property {Date} due
 * @property {number} revision
 * @property {boolean} kept With ifExists "keep": the timer was there already.
 * @property {"made" | "moved" | "at_bound" | "fired_before" | "changed" | "unchanged"} [effect] Of touch and apply.
 */

/**
 * @typedef {object} Content
 * @property {string} id
 * @property {string} queue
 * @property {Uint8Array} payload
 * @property {string} text
 * @property {() => any} json
 * @property {string} contentType
 * @property {Record<string, string>} headers
 * @property {Record<string, string>} labels
 */

/** @typedef {Content & {state: State, due?: Date, revision: number, failedAttempts: number, lastError: string, raw: Json}} Timer */
/** @typedef {Content & {due: Date, epoch: number, revision: number, attempt: number, last: boolean, token: string}} Delivery */

const POLL_MS = 2000; // a worker waits so long at a time: a stop lets the call end, so that nothing is lost on the way
const ATTEMPT_MS = 6000; // then a node that says nothing is left for the next

/** A call that was refused, or got no answer. Its reason is stable, as "TIMER_ALREADY_EXISTS". */
export class CarillonError extends Error {
  /** @param {string} message @param {{reason?: string, status?: number, metadata?: Record<string, string>}} details */
  constructor(message, { reason = "", status = 0, metadata = {} }) {
    super(message);
    this.name = "CarillonError";
    this.reason = reason;
    this.status = status;
    this.metadata = metadata;
    this.retriable = ["UNREACHABLE", "OUTCOME_UNKNOWN"].includes(reason) || [429, 502, 503, 504].includes(status);
  }
}

/** Thrown by a handler, it sends the timer to the dead letters at once. */
export class Refuse extends Error {}

/** Thrown by a handler, it has the next attempt start after this delay instead of the timer's back-off. */
export class RetryAfter extends Error {
  /** @param {Span} delay @param {string} [message] */
  constructor(delay, message) {
    super(message);
    this.delay = delay;
  }
}

export class Client {
  #nodes;
  #token;
  #timeout;
  #warn;
  #at = 0;

  /** @param {Options | string} [options] The options, or the url alone. */
  constructor(options = {}) {
    const { env } = process;
    /** @type {Options} */
    const { url, token, namespace, tls = env.CARILLON_TLS, timeout, warn } = typeof options === "string" ? { url: options } : options;
    this.#nodes = String(url || env.CARILLON_URL || "127.0.0.1:7480").split(",").map((one) => new Endpoint(one.trim(), tls));
    this.#token = token ?? env.CARILLON_TOKEN ?? "";
    this.#timeout = timeout ?? 30000;
    this.#warn = warn ?? console.warn;
    this.namespace = namespace ?? env.CARILLON_NAMESPACE ?? "";
  }

  /** @param {string} id @param {NewTimer} timer */
  schedule(id, timer) {
    return this.#write("timers/schedule", id, timer, {});
  }

  /**
   * Makes a timer, or moves it to `after` from now: for idle time-outs and debounce.
   * @param {string} id @param {NewTimer & {maxWait?: Span, keepFirst?: boolean, slack?: Span}} timer
   */
  touch(id, { maxWait, keepFirst, slack, ...timer }) {
    return this.#write("timers/touch", id, timer, { maxWait: span(maxWait), keepFirst, slack: span(slack) });
  }

  /**
   * Declares a repeat: it changes what differs, with plan nothing.
   * @param {string} id @param {NewTimer & {plan?: boolean}} timer
   */
  apply(id, { plan, ...timer }) {
    return this.#write("timers/apply", id, timer, { plan });
  }

  /** @param {string} path @param {string} id @param {NewTimer} timer @param {Json} options @returns {Promise<Scheduled>} */
  async #write(path, id, { after, at, every, cron, zone, payload, lease, maxAttempts, ifExists, requestId = randomUUID(), fields = {}, ...rest }, options) {
    if (typeof at === "string" && zone && !(every || cron || fields.repeat)) [at, zone, fields] = [undefined, undefined, { local: `${at} ${zone}`, ...fields }];
    /** @type {Json} */
    const timer = { namespace: this.namespace, id, delay: span(after), due: at, ...payloadFields(payload), ...rest, ...fields };
    timer.retry = { lease: span(lease), maxAttempts, ...timer.retry };
    if ((every ?? cron ?? zone) !== undefined) timer.repeat = { every: span(every), cron, zone, ...timer.repeat };
    const got = await this.call(path, { timer, ifExists, requestId, ...options });
    return { due: new Date(got.due), revision: Number(got.revision ?? 0), kept: got.kept ?? false, effect: got.effect?.replace("EFFECT_", "").toLowerCase() };
  }

  /**
   * True says that the timer will never be delivered; false that it is not known, or was handed out.
   * @param {string} id
   */
  async cancel(id) {
    const got = await this.call("timers/cancel", { namespace: this.namespace, id, requestId: randomUUID() }).catch(nullIfNotFound);
    return got?.outcome === "CANCEL_OUTCOME_CANCELLED";
  }

  /**
   * The timer, also one that has finished lately; null if it is not known.
   * @param {string} id
   */
  async get(id) {
    const got = await this.call("timers/get", { namespace: this.namespace, id }).catch(nullIfNotFound);
    return got && timerOf(got.timer);
  }

  /**
   * The timers that are not finished, by ID; pages are fetched as they are needed.
   * @param {{prefix?: string, queue?: string, labels?: Record<string, string>, states?: State[], dueFrom?: Instant, dueBefore?: Instant}} chosen
   * @returns {AsyncGenerator<Timer>}
   */
  async *list({ prefix, ...filter } = {}) {
    let cursor = "";
    do {
      const page = await this.call("timers/list", { namespace: this.namespace, prefix, filter, cursor });
      yield* (page.timers ?? []).map(timerOf);
      cursor = page.nextCursor;
    } while (cursor);
  }

  /**
   * Gives a delivery more time, from now on. False says that it is no longer this worker's.
   * @param {Delivery} delivery @param {Span} [lease]
   */
  async extend(delivery, lease) {
    const got = await this.call("deliveries/extendLease", { items: [{ token: delivery.token, lease: span(lease) }] });
    return "leaseEnd" in got.results[0];
  }

  /**
   * Calls the handler for each delivery. A return acks it; a throw has it tried again.
   *
   * It goes on through outages until the signal is aborted or, without one, SIGINT or SIGTERM comes. Then it takes no more, and
   * resolves when the handlers have ended and their answers are sent.
   * @param {string | string[]} queues
   * @param {(delivery: Delivery) => unknown} handler
   * @param {{concurrency?: number, signal?: AbortSignal}} options
   * @returns {Promise<void>}
   */
  async work(queues, handler, { concurrency = 16, signal } = {}) {
    if (!Number.isInteger(concurrency) || concurrency < 1) throw new RangeError(`concurrency ${concurrency} is not valid: a whole number from 1 on`);
    if (!signal) return untilInterrupted((signal) => this.work(queues, handler, { concurrency, signal }));
    const running = new Set();
    try {
      while (!signal.aborted) {
        for (const delivery of await this.#receive([queues].flat(), Math.min(concurrency - running.size, 1000), signal)) {
          const job = this.#handle(handler, delivery);
          running.add(job);
          job.finally(() => running.delete(job));
        }
        while (running.size >= concurrency) await Promise.race(running);
      }
    } finally {
      await Promise.all(running);
    }
  }

  /**
   * Makes any call of /openapi.json, as call("timers/pause", { id: "tea" }). Give a write a requestId.
   * @param {string} path @param {Json} request
   * @returns {Promise<Json>}
   */
  async call(path, request = {}) {
    const end = performance.now() + this.#timeout;
    for (let pause = 50; ; pause = Math.min(2 * pause, 2000)) {
      try {
        return await this.#attempt(path, request, Math.min(ATTEMPT_MS, Math.max(end - performance.now(), 100)));
      } catch (error) {
        if (!(error instanceof CarillonError && error.retriable)) throw error;
        const wait = Math.max((pause * (1 + Math.random())) / 2, Number(error.metadata.retry_after_ms ?? 0));
        if (performance.now() + wait >= end) throw error;
        await sleep(wait);
      }
    }
  }

  /** @param {string} path @param {Json} request @param {number} timeout */
  async #attempt(path, request, timeout) {
    const at = this.#at;
    const token = typeof this.#token === "function" ? await this.#token() : this.#token;
    try {
      const answer = await this.#nodes[at].post(path, JSON.stringify(request), token.trim(), timeout);
      if (answer.settled?.some((/** @type {Json} */ s) => s.outcome === "SETTLE_OUTCOME_FAILED")) {
        throw new CarillonError("it is not known whether the answer counts", { reason: "OUTCOME_UNKNOWN" });
      }
      return answer;
    } catch (error) {
      if (error instanceof CarillonError && error.retriable) this.#at = (at + 1) % this.#nodes.length;
      throw error;
    }
  }

  /** @param {string[]} queues @param {number} max @param {AbortSignal} signal @returns {Promise<Delivery[]>} */
  async #receive(queues, max, signal) {
    const request = { namespace: this.namespace, queues, max, wait: span(POLL_MS) };
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        return (await this.#attempt("deliveries/receive", request, POLL_MS + ATTEMPT_MS)).deliveries.map(deliveryOf);
      } catch (error) {
        if (!(error instanceof CarillonError)) throw error;
        if (!error.retriable && (failures > 1 || error.reason !== "TOKEN_EXPIRED")) throw error; // there may be a fresh one
        if (failures === this.#nodes.length + 1) this.#warn("carillon: tries again:", error.message);
        await sleep(Math.min(50 * failures, 1000));
      }
    }
    return [];
  }

  /** @param {(delivery: Delivery) => unknown} handler @param {Delivery} delivery */
  async #handle(handler, delivery) {
    const { id, token, attempt } = delivery;
    let answer;
    try {
      await handler(delivery);
      answer = this.call("deliveries/ack", { tokens: [token] });
    } catch (error) {
      const [dead, delay] = [error instanceof Refuse, error instanceof RetryAfter ? span(error.delay) : undefined];
      if (!dead && !delay) this.#warn(`carillon: attempt ${attempt} of ${id} has failed:`, error);
      answer = this.call("deliveries/nack", { nacks: [{ token, dead, delay, error: Buffer.from(String(error)).toString("utf8", 0, 1024) }] });
    }
    await answer.catch((error) => this.#warn(`carillon: ${id} is not answered, and comes again when its lease ends:`, error));
  }
}

/** One address, with the connections to it. fetch would not take the cluster's own authority, nor a client's certificate. */
class Endpoint {
  /** @param {string} url @param {string} [tls] */
  constructor(url, tls) {
    this.url = (url.includes("://") ? url : `${tls ? "https" : "http"}://${url}`).replace(/\/+$/, "");
    if (!/^https?:\/\/./.test(this.url)) throw new TypeError(`url "${url}" is not valid: that of a node's HTTP port, as http://127.0.0.1:7480`);
    const [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map((name) => (tls && existsSync(join(tls, name)) ? readFileSync(join(tls, name)) : undefined));
    if (tls && !ca) throw new TypeError(`tls "${tls}" is not valid: a folder with ca.crt`);
    this.agent = this.url.startsWith("https:") ? new https.Agent({ keepAlive: true, ca, cert, key }) : new http.Agent({ keepAlive: true });
  }

  /** @param {string} path @param {string} body @param {string} token @param {number} timeout */
  async post(path, body, token, timeout) {
    const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
    const request = (this.agent instanceof https.Agent ? https : http).request(`${this.url}/v1/${path}`, { method: "POST", agent: this.agent, headers });
    const timer = setTimeout(() => request.destroy(new Error("timed out")), timeout);
    let response;
    let text = "";
    try {
      response = await new Promise((resolve, reject) => request.on("response", resolve).on("error", reject).end(body));
      for await (const chunk of response.setEncoding("utf8")) text += chunk;
    } catch (error) {
      const { code = "", message } = /** @type {NodeJS.ErrnoException} */ (error);
      if (code.startsWith("HPE_")) throw new CarillonError(`${this.url} speaks no HTTP/1: a node does so on port 7480`, {});
      throw new CarillonError(`no answer from ${this.url}: ${message || code}`, { reason: /CERT|VERIFY/.test(code) ? "TLS" : "UNREACHABLE" });
    } finally {
      clearTimeout(timer);
    }
    return answerOf(response.statusCode, text);
  }
}

/** @param {number} status @param {string} text @returns {Json} */
function answerOf(status, text) {
  let answer;
  try {
    answer = JSON.parse(text);
  } catch {
    throw new CarillonError(`HTTP ${status}: ${text.slice(0, 200).trim()}`, { status });
  }
  if (status !== 200) throw new CarillonError(answer.message ?? `HTTP ${status}`, { ...answer.details?.[0], status });
  return answer;
}

/**
 * The first SIGINT or SIGTERM aborts the signal; a second ends the process.
 * @param {(signal: AbortSignal) => Promise<void>} run
 */
function untilInterrupted(run) {
  const controller = new AbortController();
  const stop = () => controller.abort();
  process.once("SIGINT", stop).once("SIGTERM", stop);
  return run(controller.signal).finally(() => process.off("SIGINT", stop).off("SIGTERM", stop));
}

/** @param {CarillonError} error */
function nullIfNotFound(error) {
  if (error.reason !== "TIMER_NOT_FOUND") throw error;
  return null;
}

/** @param {Span} [value] */
function span(value) {
  return typeof value === "number" ? `${Math.ceil(value)}ms` : value;
}

/** @param {unknown} payload */
function payloadFields(payload) {
  if (payload === undefined || typeof payload === "string") return { text: payload };
  if (payload instanceof Uint8Array || payload instanceof ArrayBuffer) {
    return { payload: Buffer.from(new Uint8Array(payload)).toString("base64"), contentType: "application/octet-stream" };
  }
  return { text: JSON.stringify(payload), contentType: "application/json" };
}

/** @param {Json} raw @returns {Content} */
function contentOf({ id, queue = "", payload = "", contentType = "", headers = {}, labels = {} }) {
  const bytes = Buffer.from(payload, "base64");
  const text = bytes.toString();
  return { id, queue, payload: bytes, text, json: () => JSON.parse(text), contentType, headers, labels };
}

/** @param {Json} raw @returns {Timer} */
function timerOf(raw) {
  const due = raw.nextDue ?? raw.timer.due;
  return {
    ...contentOf(raw.timer), state: raw.state.replace("STATE_", "").toLowerCase(), due: due && new Date(due),
    revision: Number(raw.revision ?? 0), failedAttempts: raw.attempt ?? 0, lastError: raw.lastError ?? "", raw,
  };
}

/** @param {Json} raw @returns {Delivery} */
function deliveryOf(raw) {
  const { attempt, last = false, token } = raw;
  return { ...contentOf(raw), due: new Date(raw.due), epoch: Number(raw.epoch), revision: Number(raw.revision), attempt, last, token };
}
