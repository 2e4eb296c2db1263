// Takes deliveries while handlers are free, and ends in order.
"use strict";

const { jitter, retryAfter } = require("../caller.cjs");
const errors = require("../errors.cjs");
const { ATTEMPT_MS } = require("../transport.cjs");
const { Answers } = require("./answers.cjs");
const { HealthFile } = require("./healthfile.cjs");
const { Leases } = require("./leases.cjs");
const { Session } = require("./session.cjs");
const { GRACE_MS, Supervisor } = require("./supervisor.cjs");

/** @typedef {import("../api.js").Json} Json */
/** @typedef {import("./messages.js").PumpSettings} PumpSettings */

/** How long one receive waits. A stop lets it end, because an aborted answer would lose the deliveries in it. */
const POLL_MS = 1000;
const MAX_RECEIVE = 1000;
/** With so many answers on their way the worker takes nothing more. */
const MAX_UNSETTLED = 2000;
/** Under a backlog the worker waits so long for more free slots: a full receive costs little more than a small one. */
const GATHER_MS = 2;
const CHECK_INTERVAL_MS = 100;
const LONGEST_SLEEP_MS = 3_600_000;

/**
 * Runs a pump for the worker at the other end of a port, and closes the port at its end.
 * @param {import("node:worker_threads").MessagePort} port @param {PumpSettings} settings
 */
async function servePump(port, settings) {
  const send = (/** @type {import("./messages.js").FromPump} */ message) => port.postMessage(message);
  try {
    const pump = new Pump(settings, new Session(settings, send));
    port.on("message", (message) => pump.receiveMessage(message));
    await pump.run();
    send({ kind: "ended" });
  } catch (error) {
    const { message, reason, status, metadata } = /** @type {import("../api.js").CarillonError} */ (error);
    send({ kind: "ended", error: { message, reason, status, metadata } });
  }
  port.close();
}

class Pump {
  #settings;
  #session;
  #leases;
  #answers;
  #supervisor;
  #healthFile;
  /** @type {number | undefined} */
  #connectedAt;
  /** @type {number | undefined} */
  #stoppedAt;
  #notify = () => {};

  /** @param {PumpSettings} settings @param {Session} session */
  constructor(settings, session) {
    this.#settings = settings;
    this.#session = session;
    this.#healthFile = settings.healthFile ? new HealthFile(settings.healthFile, session) : undefined;
    this.#leases = new Leases(session, settings.extendFor);
    this.#answers = new Answers(session, settings.timeout, (token) => {
      this.#leases.release(token);
      this.#notify();
    });
    this.#supervisor = new Supervisor(settings, session, (delivery, nack, note) => {
      this.#leases.handled(delivery.token);
      this.#answers.add(delivery, nack, note);
    });
  }

  /** @param {import("./messages.js").ToPump} message */
  receiveMessage(message) {
    switch (message.kind) {
      case "finished":
        for (const finished of message.handlers) this.#supervisor.ended(finished);
        break;
      case "started":
        this.#supervisor.started(message.token);
        break;
      case "extended":
        this.#leases.extendedByHand(message.token, message);
        break;
      case "token":
        this.#session.tokenArrived(message);
        break;
      case "stop":
        this.#stoppedAt ??= performance.now();
        break;
    }
    this.#notify();
  }

  async run() {
    const checking = setInterval(() => this.#check(), CHECK_INTERVAL_MS);
    try {
      await this.#takeUntilStopped();
    } finally {
      await this.#drain();
      clearInterval(checking);
      this.#leases.close();
      this.#session.close();
    }
  }

  #check() {
    this.#supervisor.check();
    if (this.#supervisor.stuck.length === 0) this.#healthFile?.touch();
    this.#notify();
  }

  #stopping() {
    return this.#stoppedAt !== undefined;
  }

  async #takeUntilStopped() {
    const { concurrency } = this.#settings;
    const hasCapacity = () => this.#supervisor.running < concurrency && this.#answers.unsettled < MAX_UNSETTLED;
    let backlog = false;
    while (!this.#stopping()) {
      await this.#until(() => this.#stopping() || hasCapacity());
      if (backlog) await this.#until(() => this.#supervisor.running === 0, GATHER_MS);
      const executions = (await this.#receive()).map((delivery) => ({ delivery, since: performance.now() }));
      for (const execution of executions) {
        if (execution.delivery.leaseEnd) this.#leases.hold(execution);
      }
      this.#supervisor.admit(executions);
      backlog = executions.length > 1 && 2 * this.#supervisor.running > concurrency;
    }
  }

  /** @returns {Promise<Json[]>} */
  async #receive() {
    const { namespace, queues, concurrency, cluster } = this.#settings;
    for (let failures = 0; !this.#stopping(); failures++) {
      const max = Math.min(concurrency - this.#supervisor.running, MAX_RECEIVE);
      const request = { namespace, queues, max, wait: `${POLL_MS}ms` };
      try {
        const answer = await this.#session.post("deliveries/receive", request, POLL_MS + ATTEMPT_MS);
        if (!Array.isArray(answer.deliveries)) {
          const shown = JSON.stringify(answer).slice(0, 200);
          throw new errors.GatewayError(`the response is not Carillon's: ${shown}`, { status: 200 });
        }
        this.#connectedAt = performance.now();
        return answer.deliveries;
      } catch (error) {
        if (!(error instanceof errors.CarillonError) || this.#isFinal(error, failures)) throw error;
        this.#session.logRetry("receiving", error);
        const rounds = Math.floor(failures / cluster.urls.length); // each node is tried before the pause grows
        await this.#until(() => this.#stopping(), Math.max(jitter(Math.min(50 * 2 ** rounds, 1000)), retryAfter(error)));
      }
    }
    return [];
  }

  /**
   * A worker that is set up wrongly fails at its start. One that has worked ends only for what cannot heal.
   * @param {import("../api.js").CarillonError} error @param {number} failures
   */
  #isFinal(error, failures) {
    const { reason, status } = error;
    const kind = errors.CLASSES[reason];
    if (kind === errors.InvalidArgumentError || kind === errors.NotSupportedError) return true;
    const denied = kind === errors.UnauthenticatedError || kind === errors.PermissionDeniedError;
    if (this.#connectedAt === undefined) {
      if (denied) return failures > 0 || !this.#session.tokenChanges;
      const speaksNoHttp = reason === "GATEWAY" && !status;
      return (reason === "TLS" || speaksNoHttp) && failures + 1 >= this.#settings.cluster.urls.length;
    }
    if (!denied || this.#session.tokenChanges || reason === "CERTIFICATE_MISSING") return false;
    // A node that has just started may not know a token yet.
    return reason !== "TOKEN_INVALID" || performance.now() - this.#connectedAt > this.#settings.timeout;
  }

  async #drain() {
    const supervisor = this.#supervisor;
    const now = performance.now();
    const timeLeft = (this.#stoppedAt ?? now) + this.#settings.drainTimeout - now;
    await this.#until(() => supervisor.unanswered().length === 0, timeLeft);
    for (const delivery of supervisor.unanswered()) {
      this.#session.warn(`the handler of ${JSON.stringify(delivery.id)} did not end in time`, costOfFailure(delivery));
    }
    supervisor.abortAll();
    await this.#until(() => supervisor.running === 0, GRACE_MS);
    await this.#until(() => this.#answers.unsettled === 0);
  }

  /** @param {() => boolean} condition */
  async #until(condition, timeout = Infinity) {
    const end = performance.now() + timeout;
    while (!condition() && performance.now() < end) {
      let alarm;
      await new Promise((resolve) => {
        this.#notify = () => resolve(undefined);
        alarm = setTimeout(resolve, Math.min(Math.max(end - performance.now(), 1), LONGEST_SLEEP_MS));
      });
      clearTimeout(alarm);
    }
  }
}

/**
 * The HTTP API cannot release a delivery, so a handler that a stop cuts off has failed.
 * @param {Json} delivery
 */
function costOfFailure({ leaseEnd, last }) {
  if (!leaseEnd) return "its timer is at most once, and is not delivered again";
  if (last) return "that fails its last attempt, and leaves a dead letter";
  return "that fails its attempt, and its timer is delivered again";
}

module.exports = { servePump };
