// Handlers that hang: the time limit, one slot for each timer, and the health signal.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { statSync, utimesSync } from "node:fs";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { all, folder, server } from "./support.mjs";

/** @typedef {import("../carillon.mjs").Delivery} Delivery */

/** @param {() => unknown} condition */
async function until(condition) {
  const end = performance.now() + 30_000;
  while (!condition()) {
    assert.ok(performance.now() < end, `${condition} did not come true`);
    await sleep(20);
  }
}

/** A handler that hangs in the timer "hang" until it is released. */
function hanging() {
  const events = new EventEmitter();
  const released = once(events, "release");
  /** @type {Delivery[]} */
  const deliveries = [];
  const handler = async (/** @type {Delivery} */ delivery) => {
    if (delivery.id !== "hang") return;
    deliveries.push(delivery);
    await released;
  };
  return { handler, deliveries, release: () => events.emit("release") };
}

describe("handlers that hang", { concurrency: 8 }, () => {
  // It was never told, and each retry took another slot, until the worker handled nothing and still looked fine.
  it("fail at the time limit, hold one slot and are reported", async () => {
    const c = server.client({ warn: () => {} });
    const { handler, deliveries, release } = hanging();
    await c.schedule("hang", { every: "1h", count: 2, queue: "q", maxAttempts: 2, backoff: 1 });
    const worker = c.worker("q", handler, { concurrency: 2, timeLimit: 500 });
    try {
      assert.equal(worker.healthy, true);
      await c.advanceClock("150m");
      await c.schedule("other", { after: 0, queue: "q" });
      await c.advanceClock(0);
      assert.equal((await c.get("other"))?.state, "fired");
      assert.equal(deliveries.length, 1);
      assert.match(deliveries[0].signal.reason.message, /^time limit exceeded: the handler has run for more than 0.5 s$/);
      const errors = new Set((await all(c.deadLetters())).map(({ lastError }) => lastError));
      assert.deepEqual([...errors], ["time limit exceeded: an earlier handler of this timer is still running"]);
      await until(() => !worker.healthy);
      assert.deepEqual([worker.running, worker.stuck], [true, ["hang"]]);
      release();
      await until(() => worker.healthy);
    } finally {
      await worker.stop();
    }
  });

  it("do not hold up a stop, and a return after the time limit is no success", async () => {
    const c = server.client({ warn: () => {} });
    await c.scheduleBatch(["hang", "late"].map((id) => ({ id, after: 0, queue: "q", maxAttempts: 1 })));
    const worker = c.worker("q", ({ id, signal }) => once(signal, id === "late" ? "abort" : "never"), { timeLimit: 50 });
    await c.advanceClock(0).finally(() => worker.stop());
    assert.deepEqual((await all(c.deadLetters())).map(({ id }) => id).sort(), ["hang", "late"]);
  });

  it("are told when they outlast their lease, and their retry waits", async () => {
    let log = "";
    const c = server.client({ warn: (message) => (log += message) });
    const { handler, deliveries, release } = hanging();
    await c.schedule("hang", { after: 0, queue: "q", lease: 500, backoff: 1 });
    const worker = c.worker("q", handler, { extendFor: 1, drainTimeout: 0 });
    try {
      await until(() => worker.stuck.length > 0);
      await c.fire("hang"); // the test clock stands still, so the backoff would never end
      await until(() => log.includes('attempt 2 of "hang" waits'));
      assert.deepEqual(deliveries.map(({ signal }) => signal.aborted), [true]);
      release();
      await c.advanceClock("1m");
    } finally {
      await worker.stop();
    }
    assert.equal((await c.get("hang"))?.state, "fired");
  });

  it("are not told of a loss while they extend the lease themselves", async () => {
    const c = server.client();
    /** @type {boolean[]} */
    const aborted = [];
    await c.schedule("x", { after: 0, queue: "q", lease: "1s" });
    const worker = c.worker("q", async (delivery) => {
      await c.extend(delivery, "1m");
      await sleep(1200);
      aborted.push(delivery.signal.aborted);
    }, { concurrency: 1, extendFor: 0 });
    await c.advanceClock(0).finally(() => worker.stop());
    assert.deepEqual(aborted, [false]);
  });

  it("let the health file age", async () => {
    const c = server.client({ warn: () => {} });
    const { handler, release } = hanging();
    const healthFile = `${folder}/healthy`;
    assert.throws(() => c.worker("q", handler, { healthFile: `${folder}/missing/healthy` }), { argument: "healthFile" });
    await c.schedule("hang", { after: 0, queue: "q", maxAttempts: 1 });
    const worker = c.worker("q", handler, { timeLimit: 1, healthFile });
    try {
      await until(() => worker.stuck.length > 0);
      utimesSync(healthFile, 0, 0);
      await sleep(1200);
      assert.equal(statSync(healthFile).mtimeMs, 0);
      release();
      await until(() => statSync(healthFile).mtimeMs > 0);
    } finally {
      await worker.stop();
    }
  });

  it("may overlap with the timer that replaces their own", async () => {
    let log = "";
    const c = server.client({ warn: (message) => (log += message) });
    let overlapped = false;
    await c.schedule("x", { after: 0, queue: "q" });
    const worker = c.worker("q", async ({ text }) => {
      if (text === "second") {
        overlapped = true;
        return;
      }
      await c.schedule("x", { after: 0, queue: "q", payload: "second", ifExists: "replace" });
      await until(() => overlapped);
    }, { concurrency: 2 });
    await until(() => overlapped).finally(() => worker.stop());
    assert.doesNotMatch(log, /waits/);
  });
});

// The handlers before and after it have arrived in the same batch, and are not to blame.
it("only the handler that blocks the event loop beyond the time limit fails", async () => {
  const c = server.client({ warn: () => {} });
  /** @type {string[]} */
  const started = [];
  await c.scheduleBatch(["a", "b", "c"].map((id) => ({ id, after: 0, queue: "q", maxAttempts: 1 })));
  const worker = c.worker("q", async ({ id }) => {
    if (started.push(id) === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  }, { timeLimit: 400 });
  await c.advanceClock(0).finally(() => worker.stop());
  assert.deepEqual((await all(c.deadLetters())).map(({ id }) => id), [started[1]]);
});

it("a wrong time limit is refused", () => {
  for (const timeLimit of [0, -1, "soon", "30"]) {
    assert.throws(() => server.client().worker("q", () => {}, { timeLimit }), { argument: "timeLimit" });
  }
});
