// Lets SIGINT and SIGTERM stop workers, without taking the signals from the program.
//
// A listener switches off Node's default, which is to end the process. A program that also runs a server would then go on for
// ever. So if the program has no listener of its own, the signal is raised again once the workers have ended.
"use strict";

const process = require("node:process");

/** @type {NodeJS.Signals[]} */
const SIGNALS = ["SIGINT", "SIGTERM"];
/** How long the code behind "await client.work()" has to end the process by itself. */
const CLEAN_UP_MS = 3000;

/** @type {Set<() => void>} */
const stops = new Set();
/** @type {NodeJS.Signals | undefined} */
let owed;

/**
 * The first signal calls stop. A second has its usual effect.
 * @param {Promise<void>} done @param {() => void} stop
 */
async function untilSignalled(done, stop) {
  stopListening();
  // In front of the others: a listener that the program added with once would be gone before we count.
  for (const signal of SIGNALS) process.prependListener(signal, caught);
  stops.add(stop);
  try {
    await done;
  } finally {
    stops.delete(stop);
    if (stops.size === 0) lastWorkerEnded();
  }
}

/** @param {NodeJS.Signals} signal */
function caught(signal) {
  stopListening();
  if (process.listenerCount(signal) === 0) owed = signal;
  for (const stop of stops) stop();
}

function stopListening() {
  for (const signal of SIGNALS) process.off(signal, caught);
}

function lastWorkerEnded() {
  const signal = owed;
  owed = undefined;
  stopListening();
  if (signal) setTimeout(() => process.kill(process.pid, signal), CLEAN_UP_MS).unref();
}

module.exports = { untilSignalled };
