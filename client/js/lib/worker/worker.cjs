// The side of a worker that runs in the program's own thread: it starts handlers and reports their ends.
//
// A handler may block the event loop for longer than a lease. So the network side has a thread of its own (thread.cjs):
//
//   pump.cjs        takes as many deliveries as there are free slots
//   supervisor.cjs  gives them their slots, applies the time limit, and finds stuck handlers
//   leases.cjs      extends their leases until they are settled
//   answers.cjs     sends acks and nacks, in batches
//   session.cjs     makes the calls of the others
//
// The two sides share nothing but the messages of messages.d.ts.
"use strict";

const { AsyncResource } = require("node:async_hooks");
const { existsSync } = require("node:fs");
const { join } = require("node:path");
const { setImmediate: nextTurn } = require("node:timers/promises");
const { inspect, types } = require("node:util");
const threads = require("node:worker_threads");
const { errorOf } = require("../errors.cjs");
const { deliveryOf } = require("../records.cjs");
const { withMiddleware } = require("./middleware.cjs");
const { describe, nackOf, noteOf } = require("./outcomes.cjs");
const { servePump } = require("./pump.cjs");
const { settingsOf } = require("./settings.cjs");

/** @typedef {import("../api.js").Json} Json */
/** @typedef {import("../api.js").Delivery} Delivery */
/** @typedef {import("./messages.js").FromPump} FromPump */
/** @typedef {import("./messages.js").Extension} Extension */

const GENERATOR = "a handler must not be a generator: its body would never run";
/** When handlers have taken so long to start, the event loop gets a turn before the next one. */
const TURN_MS = 2;

/** @type {WeakMap<Delivery, (extension: Extension) => void>} */
const extensionListeners = new WeakMap();

/**
 * Tells the worker of a delivery about Client.extend, so that it neither shortens the lease nor takes it for lost.
 * @param {Delivery} delivery @param {Extension} extension
 */
function noteExtension(delivery, extension) {
  extensionListeners.get(delivery)?.(extension);
}

class Worker {
  running = true;
  /** @type {string[]} */
  stuck = [];
  #client;
  #handler;
  #hasTimeLimit;
  #port;
  /** @type {Map<string, () => AbortController>} Of the deliveries whose handlers have not ended, by token. */
  #controllers = new Map();
  /** @type {import("./messages.js").Finished[]} The handlers that have ended, until the pump is told. */
  #finished = [];

  /**
   * @param {import("../caller.cjs").Settings} client @param {string | string[]} queues
   * @param {import("../api.js").Handler} handler @param {import("../api.js").WorkerOptions} options
   */
  constructor(client, queues, handler, options) {
    if (typeof handler !== "function") throw new TypeError(`invalid handler ${inspect(handler)}: expected a function`);
    if (types.isGeneratorFunction(handler)) throw new TypeError(`invalid handler ${inspect(handler)}: ${GENERATOR}`);
    const settings = settingsOf(client, queues, options);
    this.#client = client;
    this.#handler = withMiddleware(handler, options.middleware);
    this.#hasTimeLimit = settings.timeLimit < Infinity;
    this.#port = startPump(settings, client.warn);
    /** @type {Promise<void>} */
    this.done = new Promise((resolve, reject) => {
      this.#port.on("error", reject);
      this.#port.on("exit", () => reject(new Error("the worker's thread has ended unexpectedly")));
      this.#port.on("message", (/** @type {FromPump} */ message) => {
        if (message.kind !== "ended") this.#receive(message);
        else if (message.error) reject(errorOf(message.error.message, message.error));
        else resolve(undefined);
      });
    }).finally(() => {
      this.running = false;
      this.stuck = [];
    });
  }

  get healthy() {
    return this.running && this.stuck.length === 0;
  }

  stop() {
    this.requestStop();
    return this.done;
  }

  requestStop() {
    this.#send({ kind: "stop" });
  }

  /** @param {import("./messages.js").ToPump} message */
  #send(message) {
    this.#port.postMessage(message);
  }

  /** @param {FromPump} message */
  #receive(message) {
    switch (message.kind) {
      case "deliveries":
        this.#startAll(message.deliveries);
        break;
      case "abort":
        this.#controllers.get(message.token)?.().abort(new Error(message.why));
        break;
      case "stuck":
        this.stuck = message.ids;
        break;
      case "needToken":
        this.#sendToken();
        break;
      case "warn":
        this.#client.warn(message.message, message.detail);
        break;
    }
  }

  async #sendToken() {
    const { token } = this.#client;
    try {
      const secret = typeof token === "function" ? await token() : token;
      if (typeof secret !== "string") throw new TypeError(`it returned ${typeof secret}, not a string`);
      this.#send({ kind: "token", token: secret });
    } catch (error) {
      this.#send({ kind: "token", error: describe(error) });
    }
  }

  /** @param {Json[]} batch */
  async #startAll(batch) {
    const deliveries = batch.map((raw) => this.#track(raw));
    let turnAt = performance.now() + TURN_MS;
    for (const delivery of deliveries) {
      // The end of one handler is reported before the next can block: always if its time limit is running, and otherwise
      // if a handler has just blocked.
      if (this.#hasTimeLimit || performance.now() >= turnAt) {
        await nextTurn();
        turnAt = performance.now() + TURN_MS;
      }
      // In a scope of its own, what a handler enters into an AsyncLocalStorage does not reach the next handler.
      new AsyncResource("CarillonDelivery").runInAsyncScope(() => this.#handle(delivery));
    }
  }

  /** @param {Json} raw */
  #track(raw) {
    /** @type {AbortController | undefined} */
    let controller;
    const controllerOf = () => (controller ??= new AbortController());
    const delivery = deliveryOf(raw, () => controllerOf().signal);
    this.#controllers.set(raw.token, controllerOf);
    extensionListeners.set(delivery, (extension) => this.#send({ kind: "extended", token: raw.token, ...extension }));
    return delivery;
  }

  /** @param {Delivery} delivery */
  async #handle(delivery) {
    const { token } = delivery;
    const started = performance.now();
    let nack;
    let note;
    if (this.#hasTimeLimit) this.#send({ kind: "started", token });
    try {
      const result = await this.#handler.call(undefined, delivery);
      if (types.isGeneratorObject(result)) throw new TypeError(GENERATOR);
      if (delivery.wantsNote) note = noteOf(result);
    } catch (error) {
      nack = nackOf(delivery, error, this.#client.warn);
    }
    this.#controllers.delete(token);
    this.#finished.push({ token, nack, note });
    // A message to the thread costs more than a quick handler, so quick handlers share one. A slow handler reports at
    // once, because the next one may block the event loop.
    if (performance.now() - started >= TURN_MS) this.#reportFinished();
    else if (this.#finished.length === 1) queueMicrotask(() => this.#reportFinished());
  }

  #reportFinished() {
    if (this.#finished.length > 0) this.#send({ kind: "finished", handlers: this.#finished.splice(0) });
  }
}

/**
 * Starts the pump in a thread. In a bundle the thread's file is missing; then the pump shares the program's thread.
 * @param {import("./messages.js").PumpSettings} settings @param {(message: string, error: unknown) => void} warn
 * @returns {import("node:events") & {postMessage(message: unknown): void}}
 */
function startPump(settings, warn) {
  try {
    const file = join(__dirname, "thread.cjs");
    if (!existsSync(file)) throw new Error("thread.cjs is missing; keep the package carillon out of the bundle");
    return new threads.Worker(file, { workerData: settings, execArgv: [] });
  } catch (error) {
    warn("carillon: no thread for the worker, so a handler that blocks can lose its lease:", describe(error));
    const { port1, port2 } = new threads.MessageChannel();
    servePump(port2, settings);
    return port1;
  }
}

module.exports = { Worker, noteExtension };
