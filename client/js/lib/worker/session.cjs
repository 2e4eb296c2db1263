// The calls of one worker. It has connections of its own.
"use strict";

const { hostname } = require("node:os");
const { UnavailableError } = require("../errors.cjs");
const { Transport } = require("../transport.cjs");

/** How long a token function may take before the last token is used. The program's event loop may be blocked. */
const TOKEN_WAIT_MS = 100;
const FIRST_TOKEN_WAIT_MS = 10_000;
const LOG_INTERVAL_MS = 10_000;

/** The name under which the cluster lists this process. A header must be ASCII. */
const workerName = () => `${encodeURIComponent(hostname()).slice(0, 200)}/${process.pid}`;

class Session {
  #transport;
  #lastToken;
  /** @type {Set<(error?: string) => void>} The calls that wait for the token function. */
  #waiting = new Set();
  #asked = false;
  /** @type {Map<string, number>} */
  #loggedAt = new Map();

  /**
   * @param {import("./messages.js").PumpSettings} settings
   * @param {(message: import("./messages.js").FromPump) => void} send
   */
  constructor(settings, send) {
    this.#transport = new Transport(settings.cluster, { "Carillon-Worker": workerName() });
    this.#lastToken = settings.token;
    this.tokenChanges = settings.token === undefined;
    this.send = send;
  }

  /** @param {string} path @param {object} request @param {number} timeout */
  async post(path, request, timeout) {
    if (this.tokenChanges) await this.#refreshToken();
    const post = () => this.#transport.post(path, JSON.stringify(request), this.#lastToken, timeout);
    return this.#transport.withSlot(path, timeout, post);
  }

  close() {
    this.#transport.close();
  }

  /** @param {string} message @param {string} detail */
  warn(message, detail) {
    this.send({ kind: "warn", message: `carillon: ${message}:`, detail });
  }

  /**
   * Logs a failure that is retried: the first at once, then one in 10 seconds.
   * @param {string} what @param {unknown} error
   */
  logRetry(what, error) {
    const now = performance.now();
    if (now - (this.#loggedAt.get(what) ?? -Infinity) < LOG_INTERVAL_MS) return;
    this.#loggedAt.set(what, now);
    this.warn(`${what} failed, retrying`, error instanceof Error ? error.message : String(error));
  }

  /** @param {{token?: string, error?: string}} answer Of the token function. */
  tokenArrived({ token, error }) {
    this.#asked = false;
    this.#lastToken = token ?? this.#lastToken;
    for (const wake of this.#waiting) wake(error);
  }

  /** @returns {Promise<void>} */
  #refreshToken() {
    if (!this.#asked) this.send({ kind: "needToken" });
    this.#asked = true;
    return new Promise((resolve, reject) => {
      const wake = (/** @type {string | undefined} */ error) => {
        clearTimeout(timer);
        this.#waiting.delete(wake);
        if (error) reject(new UnavailableError(`the token function has failed: ${error}`, { reason: "UNREACHABLE" }));
        else resolve();
      };
      const timer = this.#lastToken === undefined
        ? setTimeout(wake, FIRST_TOKEN_WAIT_MS, "it has not returned")
        : setTimeout(wake, TOKEN_WAIT_MS, undefined);
      this.#waiting.add(wake);
    });
  }
}

module.exports = { Session };
