// The options of a worker, checked.
"use strict";

const { invalid } = require("../errors.cjs");
const { milliseconds } = require("../time.cjs");
const { createHealthFile } = require("./healthfile.cjs");

const WORKER_OPTIONS = ["concurrency", "timeLimit", "extendFor", "drainTimeout", "healthFile", "middleware"];
const DEFAULT_CONCURRENCY = 16;
const DEFAULT_EXTEND_FOR_MS = 3_600_000;

/**
 * @param {import("../caller.cjs").Settings} client @param {string | string[]} queues
 * @param {import("../api.js").WorkerOptions} options @returns {import("./messages.js").PumpSettings}
 */
function settingsOf(client, queues, options) {
  const { concurrency = DEFAULT_CONCURRENCY, timeLimit = Infinity, extendFor, drainTimeout = Infinity } = options;
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new RangeError(`invalid concurrency ${concurrency}: expected a whole number of 1 or more`);
  }
  const names = [queues].flat();
  if (names.length === 0 || names.some((name) => typeof name !== "string")) {
    throw invalid("queues", queues, "expected the name of a queue, or an array of names");
  }
  const limit = milliseconds("timeLimit", timeLimit);
  if (limit === 0) throw invalid("timeLimit", timeLimit, "expected a duration of more than 0, or Infinity for no limit");
  // The lease must not end before the time limit does.
  const defaultExtendFor = DEFAULT_EXTEND_FOR_MS + (limit === Infinity ? 0 : limit);
  return {
    cluster: client.cluster,
    token: typeof client.token === "function" ? undefined : client.token,
    namespace: client.namespace(),
    timeout: client.timeout,
    queues: names,
    concurrency,
    timeLimit: limit,
    extendFor: milliseconds("extendFor", extendFor ?? defaultExtendFor),
    drainTimeout: milliseconds("drainTimeout", drainTimeout),
    healthFile: options.healthFile ? createHealthFile(options.healthFile) : undefined,
  };
}

module.exports = { WORKER_OPTIONS, settingsOf };
