// The health of a worker for a probe outside its process: a file whose modification time stays fresh.
"use strict";

const { appendFileSync, utimesSync } = require("node:fs");
const { resolve } = require("node:path");
const { invalid } = require("../errors.cjs");

const INTERVAL_MS = 1000;

/**
 * Creates the file, and returns its absolute path.
 * @param {string} path
 */
function createHealthFile(path) {
  try {
    appendFileSync(resolve(path), "");
    return resolve(path);
  } catch (error) {
    throw invalid("healthFile", path, `expected the path of a file that can be written (${error})`);
  }
}

class HealthFile {
  #path;
  #session;
  #touchedAt = -Infinity;

  /** @param {string} path @param {import("./session.cjs").Session} session */
  constructor(path, session) {
    this.#path = path;
    this.#session = session;
  }

  /** Does so at most once a second. A failure must not end the worker: the probe will notice it. */
  touch() {
    if (performance.now() - this.#touchedAt < INTERVAL_MS) return;
    this.#touchedAt = performance.now();
    try {
      appendFileSync(this.#path, ""); // a cleaner of /tmp may have removed it
      utimesSync(this.#path, new Date(), new Date());
    } catch (error) {
      this.#session.logRetry("touching the health file", error);
    }
  }
}

module.exports = { HealthFile, createHealthFile };
