// Starts a server with a test clock, for the tests of a program.
"use strict";

const { spawn } = require("node:child_process");
const { randomInt, randomUUID } = require("node:crypto");
const process = require("node:process");
const { Client } = require("./client.cjs");
const { checkOptions } = require("./options.cjs");
const { instantText } = require("./time.cjs");

const START_TIMEOUT_MS = 60_000;
const PORT_TRIES = 20;
const HTTP_PORT_OFFSET = 80;

/** @type {typeof import("./api.js").startDevServer} */
async function startDevServer(options = {}) {
  const {
    clock = new Date(Math.floor(Date.now() / 1000) * 1000),
    binary = process.env.CARILLON_BIN || "carillon",
    port: firstPort = Number(process.env.CARILLON_TEST_PORT) || randomInt(20000, 30000),
    args,
  } = checkOptions(options, ["clock", "binary", "port", "args"]);
  const command = ["dev", "--clock", instantText("clock", clock), "--shards", "1", ...(args ?? [])];
  for (let tries = 1, port = firstPort; ; tries++, port += 3) {
    try {
      const stop = await launch(binary, [...command, "--port", String(port)]);
      const url = `http://127.0.0.1:${port + HTTP_PORT_OFFSET}`;
      const client = (more = {}) => new Client({ url, tls: "", token: "", namespace: newNamespace(), ...more });
      return { url, client, stop };
    } catch (error) {
      if (tries === PORT_TRIES || !/is taken|address already in use/.test(String(error))) throw error;
    }
  }
}

function newNamespace() {
  return `test-${randomUUID().slice(-12)}`;
}

/**
 * Resolves, when the server is ready, with the function that stops it.
 * @param {string} binary @param {string[]} args @returns {Promise<() => Promise<void>>}
 */
function launch(binary, args) {
  // The variables of a client, or of another server, are not meant for this one.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CARILLON_")));
  const child = spawn(binary, args, { env, stdio: ["ignore", "pipe", "pipe"] });
  const terminate = () => child.kill("SIGTERM");
  const watchdog = setTimeout(() => child.kill("SIGKILL"), START_TIMEOUT_MS);
  process.on("exit", terminate);
  const closed = new Promise((resolve) => child.on("close", resolve));
  const stop = async () => {
    terminate();
    await closed;
  };
  return new Promise((resolve, reject) => {
    let output = "";
    let complaint = "";
    child.stderr.on("data", (chunk) => (complaint = (complaint + chunk).slice(-4000)));
    child.stdout.on("data", (chunk) => {
      output += chunk;
      if (!output.includes("Carillon runs")) return;
      clearTimeout(watchdog);
      resolve(stop);
    });
    child.on("error", (cause) => {
      reject(new Error(`cannot run "${binary}": put carillon on the PATH, or set $CARILLON_BIN`, { cause }));
    });
    closed.then((code) => {
      clearTimeout(watchdog);
      process.off("exit", terminate);
      reject(new Error(`carillon dev did not start: ${complaint.trim() || `it ended with ${code}`}`));
    });
  });
}

module.exports = { startDevServer };
