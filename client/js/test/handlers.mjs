// What surrounds a handler: its context, middleware, and the record of its failure.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { Refuse } from "../carillon.mjs";
import { all, server } from "./support.mjs";

// The next handler saw the tenant that the one before had entered.
test("each delivery has a fresh context, which starts as the worker's", async () => {
  const c = server.client();
  const tenant = new AsyncLocalStorage();
  /** @type {unknown[]} */
  const found = [];
  await c.scheduleBatch(["a", "b", "c"].map((id) => ({ id, after: 0, queue: "q" })));
  const worker = tenant.run("nobody", () => c.worker("q", ({ id }) => {
    found.push(tenant.getStore());
    tenant.enterWith(id);
  }));
  await c.advanceClock(0).finally(() => worker.stop());
  assert.deepEqual(found, ["nobody", "nobody", "nobody"]);
});

/** @param {string} message */
function addressOf(message) {
  throw new TypeError(message);
}

/** @param {import("../carillon.mjs").Delivery} delivery */
function sendReceipt({ id, text }) {
  if (id === "refused") throw new Refuse(text);
  if (id === "direct") throw new TypeError(text);
  addressOf(text);
}

test("an error has its last frames, also after a long message, and groups by its first line", async () => {
  const c = server.client({ warn: () => {} });
  const payloads = { nested: "no email", direct: "no email", long: "ü".repeat(2000), refused: "never" };
  for (const [id, payload] of Object.entries(payloads)) {
    await c.schedule(id, { after: 0, queue: "q", maxAttempts: 1, payload });
  }
  const worker = c.worker("q", sendReceipt);
  await c.advanceClock(0).finally(() => worker.stop());
  const letters = Object.fromEntries((await all(c.deadLetters())).map((letter) => [letter.id, letter]));
  assert.match(letters.nested.details.lastError, /^TypeError: no email\n {2}at addressOf \(\S*handlers.mjs:\d+:\d+\)\n/);
  assert.equal(letters.nested.lastError, "TypeError: no email");
  const functions = Object.keys(payloads).map((id) => letters[id].lastErrorFrames.map((frame) => frame.split(" ")[0]));
  assert.deepEqual(functions, [["addressOf", "sendReceipt"], ["sendReceipt"], ["addressOf", "sendReceipt"], []]);
  const [largest] = await c.errorGroups();
  assert.deepEqual([largest.name, largest.count], ["TypeError: no email", 2]);
});

test("middleware surrounds a handler, and one that forgets to await it acks nothing early", async () => {
  const c = server.client();
  const tenant = new AsyncLocalStorage();
  assert.throws(() => c.worker("q", () => {}, Object({ middleware: [null] })), { argument: "middleware" });
  await c.scheduleBatch(["good", "bad"].map((id) => ({ id, after: 0, queue: "q", keepRuns: 1 })));
  const worker = c.worker("q", async ({ id }) => {
    await c.now();
    return id === "bad" ? addressOf("no email") : tenant.getStore();
  }, {
    middleware: [
      ({ id }, next) => tenant.run(`of ${id}`, next),
      (_, next) => next().catch((error) => Promise.reject(new Refuse(`${tenant.getStore()}: ${error.message}`))),
      (_, next) => void next(),
    ],
  });
  await c.advanceClock(0).finally(() => worker.stop());
  const runs = [...await c.runs("good"), ...await c.runs("bad")];
  assert.deepEqual(runs.map(({ note }) => note), ["of good", "Error: of bad: no email"]);
});
