// Keeps handlers that hang from taking the worker down with them.
//
// A handler cannot be killed, so it holds its slot until it ends. Three rules bound the damage:
//
//   1. At the time limit the attempt is nacked, and the handler is told to stop.
//   2. A delivery waits, without a slot, while an earlier attempt or an overdue handler of its timer still runs.
//   3. A handler that is overdue and does not end is reported as stuck.
//
// A handler is overdue when it has timed out, or has outlasted extendFor and its lease.
"use strict";

const { dedupKeyOf } = require("../records.cjs");

/** @typedef {import("../api.js").Json} Json */

/**
 * @typedef {object} Execution One delivery, from its arrival to the end of its handler. Times are by performance.now.
 * @property {Json} delivery
 * @property {number} since When it arrived or, if it had to wait, when it got its slot. extendFor counts from here.
 * @property {number} [startedAt] The time limit counts from here: another handler may block the event loop before.
 * @property {boolean} [timedOut] Its nack is sent, so the handler's own outcome no longer counts.
 * @property {boolean} [leaseLost]
 * @property {number} [stuckAt]
 */

/** How long a handler has to end, once it is told to. */
const GRACE_MS = 1000;

class Supervisor {
  /** @type {string[]} The IDs of the timers whose handlers are stuck. */
  stuck = [];
  #settings;
  #session;
  #answer;
  /** @type {Map<string, Execution>} By token. */
  #running = new Map();
  /** @type {Map<string, Execution[]>} The same, by the timer's ID. */
  #byTimer = new Map();
  /** @type {Set<Execution>} */
  #waiting = new Set();

  /**
   * @param {import("./messages.js").PumpSettings} settings @param {import("./session.cjs").Session} session
   * @param {(delivery: Json, nack?: Json, note?: string) => void} answer
   */
  constructor(settings, session, answer) {
    this.#settings = settings;
    this.#session = session;
    this.#answer = answer;
  }

  /** The slots that are taken. */
  get running() {
    return this.#running.size;
  }

  /** @param {Execution[]} executions */
  admit(executions) {
    const deliveries = [];
    for (const execution of executions) {
      const { delivery } = execution;
      if (this.#mustWait(execution)) {
        this.#session.warn(`${nameOf(delivery)} waits`, "an earlier handler of this timer is still running");
        this.#waiting.add(execution);
      } else {
        this.#running.set(delivery.token, execution);
        this.#byTimer.set(delivery.id, [...this.#ofTimer(delivery.id), execution]);
        deliveries.push(delivery);
      }
    }
    if (deliveries.length > 0) this.#session.send({ kind: "deliveries", deliveries });
  }

  /** @param {string} token */
  started(token) {
    const execution = this.#running.get(token);
    if (execution) execution.startedAt = performance.now();
  }

  /** @param {import("./messages.js").Finished} finished */
  ended({ token, nack, note }) {
    const execution = this.#running.get(token);
    if (!execution) return;
    const { id } = execution.delivery;
    const others = this.#ofTimer(id).filter((other) => other !== execution);
    this.#running.delete(token);
    if (others.length > 0) this.#byTimer.set(id, others);
    else this.#byTimer.delete(id);
    if (!execution.timedOut) this.#answer(execution.delivery, nack, note);
    this.#startSuccessor(id);
  }

  /** Applies the rules that go by the clock. */
  check() {
    const now = performance.now();
    const { timeLimit } = this.#settings;
    for (const execution of this.#waiting) {
      if (execution.leaseLost) {
        this.#waiting.delete(execution);
      } else if (now - execution.since >= timeLimit) {
        this.#waiting.delete(execution);
        this.#fail(execution.delivery, "time limit exceeded: an earlier handler of this timer is still running");
      }
    }
    const stuck = [];
    for (const execution of this.#running.values()) {
      if (!execution.timedOut && now - (execution.startedAt ?? now) >= timeLimit) this.#timeOut(execution);
      if (this.#isOverdue(execution)) execution.stuckAt ??= now + GRACE_MS;
      if (now >= (execution.stuckAt ?? Infinity)) stuck.push(execution.delivery.id);
    }
    this.#reportStuck(stuck);
  }

  /** The deliveries that a stop has to wait for. */
  unanswered() {
    return [...this.#running.values(), ...this.#waiting].filter(({ timedOut }) => !timedOut).map(({ delivery }) => delivery);
  }

  abortAll() {
    for (const { delivery } of this.#waiting) {
      this.#fail(delivery, "the worker stops: an earlier handler of this timer is still running");
    }
    this.#waiting.clear();
    for (const token of this.#running.keys()) this.#session.send({ kind: "abort", token, why: "the worker stops" });
  }

  /** @param {string} id */
  #ofTimer(id) {
    return this.#byTimer.get(id) ?? [];
  }

  /**
   * Different runs of a timer may overlap, as when a handler replaces its own timer.
   * @param {Execution} execution
   */
  #mustWait({ delivery }) {
    return this.#ofTimer(delivery.id).some((earlier) => isRetry(delivery, earlier.delivery) || this.#isOverdue(earlier));
  }

  /** @param {string} id */
  #startSuccessor(id) {
    for (const execution of this.#waiting) {
      if (execution.delivery.id !== id || execution.leaseLost || this.#mustWait(execution)) continue;
      this.#waiting.delete(execution);
      execution.since = performance.now();
      this.admit([execution]);
      return;
    }
  }

  /**
   * A lease that is lost in a failover says nothing about the handler.
   * @param {Execution} execution
   */
  #isOverdue({ timedOut, leaseLost, since }) {
    return timedOut || (leaseLost && performance.now() - since >= this.#settings.extendFor);
  }

  /** @param {string[]} stuck */
  #reportStuck(stuck) {
    const added = stuck.filter((id) => !this.stuck.includes(id));
    if (added.length === 0 && stuck.length === this.stuck.length) return;
    for (const id of added) {
      const what = `the handler of ${JSON.stringify(id)} is stuck`;
      this.#session.warn(what, "it holds a slot until it ends or the process restarts");
    }
    this.stuck = stuck;
    this.#session.send({ kind: "stuck", ids: stuck });
  }

  /** @param {Execution} execution */
  #timeOut(execution) {
    const why = `time limit exceeded: the handler has run for more than ${this.#settings.timeLimit / 1000} s`;
    execution.timedOut = true;
    this.#fail(execution.delivery, why);
    this.#session.send({ kind: "abort", token: execution.delivery.token, why });
  }

  /** @param {Json} delivery @param {string} error */
  #fail(delivery, error) {
    this.#session.warn(`${nameOf(delivery)} has failed`, error);
    this.#answer(delivery, { error });
  }
}

/** @param {Json} delivery @param {Json} earlier */
function isRetry(delivery, earlier) {
  return dedupKeyOf(delivery) === dedupKeyOf(earlier) && delivery.revision === earlier.revision;
}

/** @param {Json} delivery */
function nameOf({ attempt, id }) {
  return `attempt ${attempt} of ${JSON.stringify(id)}`;
}

module.exports = { Supervisor, GRACE_MS };
