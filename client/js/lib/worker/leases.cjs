// Extends the leases of deliveries from their arrival until they are settled.
"use strict";

const { ATTEMPT_MS } = require("../transport.cjs");

/** @typedef {import("../api.js").Json} Json */

/**
 * @typedef {object} Held All times are by performance.now.
 * @property {import("./supervisor.cjs").Execution} execution
 * @property {Json} delivery
 * @property {number} length The timer's lease.
 * @property {number} clockOffset Added to a Unix time of the leader, it gives our time for it, or a slightly later one.
 * @property {number} end The lease's end, as of the last extension.
 * @property {number} nextExtension
 * @property {number} wantedUntil The end that Client.extend has asked for.
 * @property {boolean} handled
 * @property {boolean} runningOut
 */

const LONGEST_LEASE_MS = 24 * 3600 * 1000;
const MAX_ITEMS = 1000;

/** A lease is extended each time a third of it has passed, which leaves time to try other nodes. */
class Leases {
  #session;
  #extendFor;
  /** @type {Map<string, Held>} */
  #held = new Map();
  /** @type {NodeJS.Timeout | undefined} */
  #alarm;
  #alarmAt = Infinity;

  /** @param {import("./session.cjs").Session} session @param {number} extendFor */
  constructor(session, extendFor) {
    this.#session = session;
    this.#extendFor = extendFor;
  }

  /** @param {import("./supervisor.cjs").Execution} execution */
  hold(execution) {
    const { delivery } = execution;
    const now = performance.now();
    // Both are by the leader's clock, so the difference is right whatever our own clock says.
    const start = Date.parse(delivery.handedOut);
    const length = Date.parse(delivery.leaseEnd) - start;
    this.#held.set(delivery.token, {
      execution,
      delivery,
      length,
      clockOffset: now - start,
      end: now + length,
      nextExtension: now + length / 3,
      wantedUntil: 0,
      handled: false,
      runningOut: false,
    });
    this.#wakeAt(now + length / 3);
  }

  /** @param {string} token @param {import("./messages.js").Extension} extension */
  extendedByHand(token, { lease, leaseEnd }) {
    const held = this.#held.get(token);
    if (!held) return;
    if (lease !== undefined) held.wantedUntil = performance.now() + lease;
    if (leaseEnd !== undefined) held.end = Date.parse(leaseEnd) + held.clockOffset;
  }

  /**
   * The handler has ended. The lease is still needed until the answer is committed.
   * @param {string} token
   */
  handled(token) {
    const held = this.#held.get(token);
    if (held) held.handled = true;
  }

  /** @param {string} token */
  release(token) {
    this.#held.delete(token);
  }

  close() {
    this.#held.clear();
    clearTimeout(this.#alarm);
  }

  /** @param {number} at */
  #wakeAt(at) {
    if (at >= this.#alarmAt || this.#held.size === 0) return;
    clearTimeout(this.#alarm);
    this.#alarmAt = at;
    this.#alarm = setTimeout(() => this.#extendDue(), Math.max(at - performance.now(), 1));
  }

  #extendDue() {
    const now = performance.now();
    // One call for each shard: a call fails as a whole, and a shard without a leader must not cost the other leases.
    /** @type {Map<number, Held[]>} */
    const byShard = new Map();
    let next = Infinity;
    for (const held of this.#held.values()) {
      if (held.nextExtension - held.length / 12 > now) { // those that are nearly due come along
        next = Math.min(next, held.nextExtension);
      } else if (now - held.execution.since >= this.#extendFor) {
        this.#letRunOut(held, now);
        next = Math.min(next, held.nextExtension);
      } else {
        held.nextExtension = Infinity;
        const batch = byShard.get(held.delivery.shard) ?? [];
        batch.push(held);
        byShard.set(held.delivery.shard, batch);
      }
    }
    for (const batch of byShard.values()) {
      while (batch.length > 0) this.#extend(batch.splice(0, MAX_ITEMS));
    }
    this.#alarmAt = Infinity;
    this.#wakeAt(next);
  }

  /**
   * After extendFor the lease is only watched, so that the handler learns of its end.
   * @param {Held} held @param {number} now
   */
  #letRunOut(held, now) {
    if (!held.runningOut && !held.handled && this.#extendFor > 0) {
      const id = JSON.stringify(held.delivery.id);
      const what = `the handler of ${id} has run for longer than extendFor (${this.#extendFor} ms)`;
      this.#session.warn(what, "its lease is no longer extended");
    }
    held.runningOut = true;
    const end = Math.max(held.end, held.wantedUntil);
    held.nextExtension = now >= end ? Infinity : Math.min(end, now + held.length / 3);
    if (now >= end) this.#lose(held);
  }

  /** @param {Held[]} batch */
  async #extend(batch) {
    const asked = performance.now();
    const items = batch.map(({ delivery, length, wantedUntil }) => ({
      token: delivery.token,
      lease: `${Math.ceil(Math.min(Math.max(length, wantedUntil - asked), LONGEST_LEASE_MS))}ms`,
    }));
    const timeout = Math.min(Math.max(Math.min(...batch.map((held) => held.length)) / 4, 500), ATTEMPT_MS);
    let results = [];
    try {
      results = (await this.#session.post("deliveries/extendLease", { items }, timeout)).results ?? [];
    } catch (error) {
      this.#session.logRetry("extending leases", error);
    }
    for (const [i, held] of batch.entries()) {
      if (!results[i]) {
        held.nextExtension = performance.now() + Math.min(held.length / 20, 500);
      } else if (results[i].leaseEnd) {
        held.end = Date.parse(results[i].leaseEnd) + held.clockOffset;
        held.nextExtension = asked + held.length / 3;
      } else {
        this.#lose(held);
      }
      this.#wakeAt(held.nextExtension);
    }
  }

  /** @param {Held} held */
  #lose({ execution, delivery: { id, attempt, token }, handled }) {
    if (!this.#held.delete(token) || handled) return;
    execution.leaseLost = true;
    const what = `the lease of ${JSON.stringify(id)} (attempt ${attempt}) is lost while its handler runs`;
    this.#session.warn(what, "it has ended, the timer has changed, or the leader has died");
    this.#session.send({ kind: "abort", token, why: what });
  }
}

module.exports = { Leases };
