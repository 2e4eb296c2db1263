// The entry point of a worker's network thread.
"use strict";

const { parentPort, workerData } = require("node:worker_threads");
const { servePump } = require("./pump.cjs");

if (parentPort) servePump(parentPort, workerData);
