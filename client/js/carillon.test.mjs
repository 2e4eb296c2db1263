// Tests against a real cluster: make clients.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { Client, Refuse, RetryAfter } from "./carillon.mjs";

/** @param {import("./carillon.mjs").Options} [options] */
const fresh = (options) => new Client({ namespace: randomUUID(), ...options });

test("schedule, get, cancel", async () => {
  const [c, at] = [fresh(), new Date("2090-01-31T08:00Z")];
  /** @type {[string, unknown, any][]} */
  const cases = [["..", "grün", "grün"], ["b", Uint8Array.of(255, 0), [255, 0]], ["j", { n: 0 }, '{"n":0}']];
  for (const [id, payload, want] of cases) {
    assert.deepEqual((await c.schedule(id, { at, queue: "q", payload })).due, at);
    assert.deepEqual((await c.get(id))?.payload, Buffer.from(want));
    assert.equal(await c.cancel(id), true);
  }
  assert.deepEqual([await c.get("none"), await c.cancel("none")], [null, false]);
});

test("touch and apply", async () => {
  const c = fresh();
  const effects = [];
  for (const after of ["1m", "2m", "2h"]) effects.push((await c.touch("idle", { after, maxWait: "1h", queue: "q" })).effect);
  for (const plan of [true, false, false]) effects.push((await c.apply("tick", { every: "1h", queue: "q", plan })).effect);
  assert.deepEqual(effects, ["made", "moved", "at_bound", "made", "made", "unchanged"]);
});

test("list goes through pages", async () => {
  const [c, ids] = [fresh(), Array.from({ length: 130 }, (_, i) => `t${100 + i}`)];
  const got = [];
  await Promise.all([...ids, "other"].map((id) => c.schedule(id, { every: 3600000, queue: "q" })));
  for await (const timer of c.list({ prefix: "t", states: ["pending"] })) got.push(timer.id);
  assert.deepEqual(got, ids);
});

test("errors that do not heal", async () => {
  await assert.rejects(fresh().schedule("x", { after: "soon", queue: "q" }), { reason: "INVALID_FIELD", message: /soon/ });
  await assert.rejects(fresh({ token: "wrong" }).work("q", () => assert.fail()), { reason: "TOKEN_INVALID" });
  await assert.rejects(fresh({ tls: "" }).get("x"), { reason: "TLS" });
});

test("a write whose answer is lost has the effect of one", async () => {
  /** @type {number[]} */
  const revisions = [];
  const proxy = createServer(async (request, response) => {
    revisions.push(Number((await fresh().call("timers/schedule", Object(await json(request)))).revision));
    response.destroy();
    proxy.close();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const c = fresh({ url: `http://127.0.0.1:${Object(proxy.address()).port},${process.env.CARILLON_URL}` });
  assert.deepEqual([(await c.schedule("once", { after: "1h", queue: "q" })).revision], revisions);
});

test("a stop lets handlers finish and takes no more", async () => {
  const [c, stop, ids] = [fresh(), new AbortController(), [..."012345678"]];
  await Promise.all(ids.map((id, i) => c.schedule(id, { after: 0, queue: "ab"[i % 2] })));
  let running = 0;
  await c.work(["a", "b"], () => (++running === 6 ? stop.abort() : once(stop.signal, "abort")), { concurrency: 6, signal: stop.signal });
  const states = await Promise.all(ids.map(async (id) => (await c.get(id))?.state));
  assert.deepEqual(states.sort(), [...Array(6).fill("fired"), ...Array(3).fill("pending")]);
});

test("what a handler throws", async () => {
  const stop = new AbortController();
  let warnings = 0;
  const c = fresh({ warn: () => warnings++ });
  await c.schedule("x", { after: 0, queue: "q", fields: { retry: { initialBackoff: "1ms" } } });
  await c.work("q", async (d) => {
    if (d.attempt === 3) stop.abort();
    throw [new Error(), new RetryAfter(0), new Refuse(String(await c.extend(d, "1m")))][d.attempt - 1];
  }, { concurrency: 1, signal: stop.signal });
  const [letter] = (await c.call("deliveries/listDeadLetters", { namespace: c.namespace })).letters;
  assert.deepEqual([letter.attempts, letter.lastError, warnings], [3, "Error: true", 1]);
});

test("the example rings and stops at a signal", async () => {
  const c = fresh();
  const example = spawn(process.execPath, [fileURLToPath(new URL("example.mjs", import.meta.url))], { env: { ...process.env, CARILLON_NAMESPACE: c.namespace } });
  const line = String(await once(example.stdout, "data"));
  example.kill("SIGTERM");
  assert.deepEqual([line, await once(example, "exit")], ["order-42/expire is due: 42\n", [0, null]]);
  assert.equal((await c.get("order-42/expire"))?.state, "fired");
});
