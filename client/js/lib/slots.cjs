// Limits the calls that one client has in flight.
"use strict";

const { UnavailableError } = require("./errors.cjs");
const { LONGEST_TIMER_MS } = require("./time.cjs");

/** Calls beyond these wait for a connection: a node takes 256 calls at a time, from all clients. */
const MAX_CONNECTIONS = 64;

/** A first-come, first-served semaphore with a time-out. */
class Slots {
  #free = MAX_CONNECTIONS;
  /** @type {Set<() => void>} A set keeps its order. */
  #waiting = new Set();
  /** It sees later additions. A new iterator would have to skip all that were deleted. */
  #inOrder = this.#waiting.values();

  /** @param {number} timeout @returns {Promise<void>} */
  async acquire(timeout) {
    if (this.#free > 0) {
      this.#free--;
      return;
    }
    await new Promise((resolve, reject) => {
      const grant = () => {
        clearTimeout(alarm);
        resolve(undefined);
      };
      const alarm = setTimeout(() => {
        this.#waiting.delete(grant);
        const message = `timed out waiting for one of ${MAX_CONNECTIONS} connections`;
        reject(new UnavailableError(message, { reason: "UNREACHABLE" }));
      }, Math.min(timeout, LONGEST_TIMER_MS));
      this.#waiting.add(grant);
    });
  }

  release() {
    if (this.#waiting.size === 0) {
      this.#free++;
      return;
    }
    const grant = this.#inOrder.next().value;
    this.#waiting.delete(grant);
    grant();
  }
}

module.exports = { Slots, MAX_CONNECTIONS };
