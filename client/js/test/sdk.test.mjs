// These tests start their own servers from $CARILLON_BIN: make clients. The files that it imports add theirs.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as carillon from "../carillon.mjs";
import { SECRET, all, folder, scripted, server } from "./support.mjs";
import "./handlers.mjs";
import "./supervision.mjs";
import "./transport.mjs";

const { Client, Refuse, RetryAfter } = carillon;
const require = createRequire(import.meta.url);

test("import and require give the same classes, and each call of the contract has a method", () => {
  assert.deepEqual({ ...carillon }, require("../carillon.cjs"));
  const lib = new URL("../lib/", import.meta.url);
  const names = ["client.cjs", "loops.cjs", ...readdirSync(new URL("worker", lib)).map((name) => `worker/${name}`)];
  const source = names.map((name) => readFileSync(new URL(name, lib), "utf8")).join();
  const paths = Object.keys(require("../lib/contract.cjs").METHODS).filter((path) => !/^(admin|cluster)\//.test(path));
  assert.deepEqual(paths.filter((path) => !source.includes(`"${path}"`)), []);
});

// It once paused the timer of that ID in the namespace default.
test("call acts in the client's namespace", async () => {
  const [c, other] = [server.client(), server.client({ namespace: "default" })];
  await other.schedule("tea", { after: "1h", queue: "q" });
  await c.call("timers/scheduleBatch", { items: [{ timer: { id: "tea", delay: "1h", queue: "q" } }] });
  await c.call("timers/pause", { id: "tea" });
  assert.deepEqual([await c.count({ states: ["paused"] }), await other.count({ states: ["paused"] })], [1, 0]);
});

test("payloads, and what is not there", async () => {
  const [c, at] = [server.client(), new Date("2090-01-31T08:00Z")];
  /** @type {[unknown, any][]} */
  const cases = [["grün", "grün"], [Uint8Array.of(255, 0), [255, 0]], [{ n: 0 }, '{"n":0}']];
  for (const [payload, stored] of cases) {
    assert.deepEqual((await c.schedule("..", { at, queue: "q", payload })).due, at);
    assert.deepEqual((await c.get(".."))?.payload, Buffer.from(stored));
    assert.equal(await c.cancel(".."), true);
  }
  assert.deepEqual([await c.get("none"), await c.cancel("none")], [null, false]);
});

// A Map, a Set and a promise were stored as {}, and NaN as null.
test("a payload that JSON would lose is refused, also nested and by the outbox", async () => {
  const c = server.client();
  const outbox = new carillon.Outbox({ query: async () => assert.fail("the statement was sent") });
  const lost = [
    new Map([["a", 1]]), new Set([1]), Promise.resolve(1), { then() {} }, new WeakMap(), /a/, new Blob(["a"]), [1].values(),
    Object.assign(new Error("no"), { code: 1 }), new URLSearchParams("a=1"), new DataView(new ArrayBuffer(1)),
    NaN, -Infinity, new Date(NaN),
  ];
  for (const value of lost) {
    for (const to of [c, outbox]) {
      await assert.rejects(to.schedule("x", { after: "1h", queue: "q", payload: value }), /\(payload is .* cannot hold/);
      const nested = { after: "1h", queue: "q", data: { a: [0, { b: value }] } };
      await assert.rejects(to.schedule("x", nested), { name: "InvalidArgumentError", message: /\(data\.a\[1\]\.b is / });
    }
  }
  assert.equal(await c.count(), 0);
});

test("a payload that JSON can hold is stored, with a warning if a part of it is left out", async () => {
  /** @type {unknown[]} */
  const warnings = [];
  const c = server.client({ warn: (_, text) => warnings.push(text) });
  const point = new (class { x = 1; })();
  const sorted = Object.assign(new Set([1]), { toJSON: () => [1] });
  const whole = { point, again: point, sorted, at: new Date(0), url: new URL("http://a/"), no: undefined, empty: [{}, [], null] };
  for (const payload of [whole, { total() {} }, [new (class {})()]]) {
    await c.schedule("x", { after: "1h", queue: "q", payload, ifExists: "replace" });
    assert.equal((await c.get("x"))?.text, JSON.stringify(payload));
  }
  assert.deepEqual(warnings, [
    "payload.total is a function, which JSON leaves out",
    "payload[0] has no public fields and no toJSON method, so its JSON is {}",
  ]);
});

// They were read as objects without properties, so a promise of a filter matched every timer.
test("labels, headers and options that are no plain objects are read or refused", async () => {
  const c = server.client();
  /** @type {any[]} */
  const [headers, labels, promise] = [new Headers({ a: "1" }), new Map([["b", "2"]]), Promise.resolve({ c: "3" })];
  await c.schedule("x", { after: "1h", queue: "q", headers, labels });
  const timer = await c.get("x");
  assert.deepEqual([timer?.headers, timer?.labels], [{ a: "1" }, { b: "2" }]);
  await assert.rejects(c.schedule("y", { after: "1h", queue: "q", labels: promise }), /invalid labels Promise/);
  await assert.rejects(c.count({ labels: promise }), /labels Promise/);
  await assert.rejects(async () => c.count(promise), /Promise/);
  await assert.rejects(async () => all(c.list(promise)), /Promise/);
  await assert.rejects(async () => c.planJob("cancel", promise), /Promise/);
});

test("a write whose answer is lost has the effect of one", async () => {
  /** @type {number[]} */
  const revisions = [];
  const proxy = createServer(async (request, response) => {
    revisions.push(Number((await server.client().call("timers/schedule", Object(await json(request)))).revision));
    response.destroy();
    proxy.close();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const c = new Client({ url: [`http://127.0.0.1:${Object(proxy.address()).port}`, server.url], namespace: "lost" });
  assert.deepEqual([(await c.schedule("once", { after: "1h", queue: "q" })).revision], revisions);
});

test("a worker takes from several queues, a handler extends its lease, and its failure is logged", async () => {
  let log = "";
  const c = server.client({ warn: (message) => (log += message) });
  for (const queue of "ab") await c.schedule(queue, { after: 0, queue, fields: { retry: { maxAttempts: 1 } } });
  const worker = c.worker(["a", "b"], async (d) => {
    throw new Error(`${d.queue} ${await c.extend(d, "1m")}`);
  });
  await c.advanceClock(0).finally(() => worker.stop());
  const errors = (await all(c.deadLetters())).map((letter) => letter.lastError);
  assert.deepEqual(errors.sort(), ["Error: a true", "Error: b true"]);
  assert.match(log, /attempt 1 of "a" has failed/);
});

test("a result is a note if it is a text or plain data", async () => {
  const c = server.client();
  /** @type {Record<string, unknown>} */
  const results = { json: { n: [1, "ü"] }, zero: 0, none: null, instance: new Map(), bigint: 1n, surrogate: "a\ud800" };
  results.nested = [new Map([["a", new Set([1])]]), new Error("no"), NaN, new Headers({ authorization: "secret" })];
  for (const id of Object.keys(results)) await c.schedule(id, { after: 0, queue: "q", keepRuns: 1 });
  const worker = c.worker("q", ({ id }) => results[id]);
  await c.advanceClock(0).finally(() => worker.stop());
  const runs = (await Promise.all(Object.keys(results).map((id) => c.runs(id)))).flat();
  assert.ok(runs.every(({ outcome }) => outcome === "succeeded"));
  const nested = '[{"a":[1]},"Error: no","NaN","(a Headers)"]';
  assert.deepEqual(runs.map(({ note }) => note), ['{"n":[1,"ü"]}', "0", "", "", "1", "a\ufffd", nested]);
});

test("an error is recorded with its causes", async () => {
  const c = server.client({ warn: () => {} });
  await c.schedule("x", { after: 0, queue: "q", maxAttempts: 1 });
  const worker = c.worker("q", () => {
    throw new TypeError("fetch failed", { cause: new AggregateError([new Error("connect ECONNREFUSED")]) });
  });
  await c.advanceClock(0).finally(() => worker.stop());
  const want = "TypeError: fetch failed; caused by AggregateError; caused by Error: connect ECONNREFUSED";
  assert.equal((await c.get("x"))?.lastError, want);
});

test("a schedule knows its last success and failure", async () => {
  const c = server.client({ warn: () => {} });
  await c.apply("x", { every: "1h", queue: "q", maxAttempts: 1 });
  let runs = 0;
  const worker = c.worker("q", () => {
    if (++runs > 1) throw new Error("no disk");
  });
  await c.advanceClock("3h").finally(() => worker.stop());
  const timer = await c.get("x");
  assert.ok(timer?.lastSuccess instanceof Date && timer.lastFailure instanceof Date);
  assert.ok(timer.lastSuccess < timer.lastFailure);
  assert.deepEqual([timer.failuresInARow, timer.lastFailureError], [2, "Error: no disk"]);
  await c.cancel("x");
});

// The log promised another delivery, and the timer became a dead letter.
test("the drain time-out aborts a handler's signal, and says what that costs", async () => {
  let log = "";
  const [c, stop] = [server.client({ warn: (message, detail) => (log += `${message} ${detail}`) }), new AbortController()];
  await c.schedule("x", { after: 0, queue: "q", maxAttempts: 1 });
  await c.work("q", async ({ signal }) => {
    stop.abort();
    await once(signal, "abort");
    signal.throwIfAborted();
  }, { concurrency: 1, drainTimeout: 0, signal: stop.signal });
  assert.equal((await c.get("x"))?.lastError, "Error: the worker stops");
  assert.match(log, /"x" did not end in time: that fails its last attempt, and leaves a dead letter/);
});

// Numbers in the contract's own fields were seconds.
test("numbers are milliseconds everywhere, and errors name the caller's option", async () => {
  const c = server.client();
  const now = (await c.now()).getTime();
  const { due } = await c.schedule("a", Object({ delay: 5000, retry: { initialBackoff: 2000 }, queue: "q" }));
  assert.deepEqual([due.getTime() - now, (await c.get("a"))?.details.timer.retry?.initialBackoff], [5000, 2000]);
  assert.equal((await c.schedule("b", { at: now + 7000, queue: "q" })).due.getTime(), now + 7000);
  const wrong = { after: "60000", at: 3600, backoff: "9d", expires: "never", bakoff: 1, count: 3, maxAttempts: -1 };
  for (const [argument, value] of Object.entries(wrong)) {
    const timer = { ...(argument !== "at" && { after: 1 }), queue: "q", [argument]: value };
    await assert.rejects(c.schedule("x", timer), { name: "InvalidArgumentError", argument });
  }
  await assert.rejects(c.work("q", () => {}, Object({ stop: true })), { argument: "stop" });
});

test("only what is idempotent is repeated, a quota is final, and warnings are shown", async () => {
  const quota = { details: [{ reason: "LIMIT_REACHED", metadata: { quota: "max_timers" } }] };
  const { url, requests } = await scripted([502, "<html>"], [429, quota], [502, "<html>"], [200, { warnings: ["odd"] }]);
  /** @type {unknown[]} */
  const warnings = [];
  const c = new Client({ url, warn: (_, text) => warnings.push(text) });
  await assert.rejects(c.call("clock/advance", { by: "1d" }), carillon.OutcomeUnknownError);
  await assert.rejects(c.schedule("x", { after: 1, queue: "q" }), carillon.QuotaExceededError);
  await c.call("timers/pause", { id: "x" });
  assert.deepEqual([requests.length, requests[2].body, warnings], [4, requests[3].body, ["odd"]]);
});

// The last attempt went to the node that was down, so a full disk was reported as UNREACHABLE.
test("a refusal is reported though another node is down", async () => {
  const { url } = await scripted([429, { details: [{ reason: "LIMIT_REACHED", metadata: { limit: "the disk" } }] }]);
  const down = createServer();
  await once(down.listen(0, "127.0.0.1"), "listening");
  const others = Array(20).fill(`127.0.0.1:${Object(down.address()).port}`);
  await once(down.close(), "close");
  const c = new Client({ url: [url, ...others], timeout: 1000 });
  await assert.rejects(c.schedule("x", { after: 1, queue: "q" }), { name: "LimitReachedError", maybeApplied: false });
});

test("a worker outlives a gateway's answers", async () => {
  const { url, requests } = await scripted([500, "<html>"], [404, "<html>"], [408, ""], [200, "<html>"], [503, {}]);
  let log = "";
  const worker = new Client({ url: Array(5).fill(url), warn: (_, text) => (log += text) }).worker("q", () => {});
  while (requests.length < 6 && worker.running) await sleep(10);
  await worker.stop();
  assert.match(log, /HTTP 500/);
});

// All handlers succeeded, and all timers became dead letters.
test("handlers may block for longer than the lease", async () => {
  const c = server.client({ token: async () => "" });
  await c.scheduleBatch(["a", "b"].map((id) => ({ id, after: 0, queue: "q", lease: "1s", maxAttempts: 1 })));
  const worker = c.worker("q", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1300));
  await c.advanceClock(0).finally(() => worker.stop());
  assert.deepEqual([(await c.get("a"))?.state, (await c.get("b"))?.state], ["fired", "fired"]);
});

test("a refused ack is logged, and a generator is refused", async () => {
  let log = "";
  const [c, stop] = [server.client({ warn: (message) => (log += message) }), new AbortController()];
  await assert.rejects(c.work("q", function* () {}), /generator/);
  await c.schedule("x", { after: 0, queue: "q", lease: 100, maxAttempts: 1 });
  await c.work("q", async () => {
    stop.abort();
    while ((await all(c.deadLetters())).length === 0) await sleep(20);
  }, { concurrency: 1, extendFor: 0, signal: stop.signal });
  assert.match(log, /the ack of "x" \(attempt 1\) is refused/);
});

test("attempts share a deduplication key, and dead letters are redriven", async () => {
  const c = server.client({ warn: () => {} });
  /** @type {string[]} */
  const keys = [];
  await c.schedule("x", { every: "1h", count: 2, queue: "q" });
  const worker = c.worker("q", (d) => {
    keys.push(d.dedupKey);
    throw d.attempt === 1 ? new RetryAfter("soon") : new Refuse(); // not a duration: the nack must arrive all the same
  });
  await c.advanceClock("3h").finally(() => worker.stop());
  assert.deepEqual(keys.map((key) => keys.indexOf(key)), [0, 0, 2, 2]);
  const [first] = await all(c.deadLetters());
  const results = [await c.purge([]), await c.redrive([first.key]), await c.purge({ all: true })];
  assert.deepEqual(results.map(({ count }) => count), [0, 1, 1]);
});

test("batches, timers, queues, calendars and jobs", async () => {
  const c = server.client();
  const timers = ["a", "b", "a"].map((id) => ({ id, after: id === "b" ? "soon" : "1h", queue: "q" }));
  const results = (await c.scheduleBatch(timers)).map((result) => result instanceof Error && result.name);
  assert.deepEqual(results, [false, "InvalidArgumentError", "AlreadyExistsError"]);
  await c.scheduleAtomic([{ id: "{o}/a", after: "1h", queue: "q" }]);
  assert.deepEqual(await c.cancelAtomic(["{o}/a"]), ["cancelled"]);
  await c.setCalendar("off", { days: "2050-01-02" });
  const rule = { period: "1d", start: "2050-01-01 09:00", zone: "Europe/Berlin", except: ["off"] };
  assert.deepEqual((await c.preview({ ...rule, count: 2 })).times.map(({ due }) => due.getUTCDate()), [1, 3]);
  await c.reschedule("a", { after: "2h" });
  await c.pause("a", { freeze: true });
  assert.equal((await c.explain("a")).timer.details.timeLeft, 7_200_000);
  await c.resume("a");
  assert.equal((await c.waitJob((await c.startJob("move", { prefix: "a", by: "1h" })).name)).changed, 1);
  await c.setQueue("q", { concurrency: 3 });
  assert.equal((await all(c.queues()))[0].settings?.concurrency, 3);
  assert.deepEqual([(await c.fire("a")).due, await c.cancelBatch(["a"])], [await c.now(), ["cancelled"]]);
});

test("a real post passes verifyWebhook; a changed, old or wrongly signed one does not", async () => {
  const [c, { url, requests }] = [server.client({ namespace: "shop" }), await scripted([200, ""])];
  await c.schedule("grün 1", { after: 0, webhook: url, payload: { n: 1 } });
  await c.advanceClock(0);
  const [{ headers, body }] = requests;
  const post = carillon.verifyWebhook(SECRET, headers, body);
  assert.deepEqual([post.id, post.namespace, post.json()], ["grün 1", "shop", { n: 1 }]);
  const refused = carillon.WebhookVerificationError;
  assert.throws(() => carillon.verifyWebhook(`whsec_${"B".repeat(32)}`, headers, body), refused);
  assert.throws(() => carillon.verifyWebhook(SECRET, headers, `${body} `), refused);
  assert.throws(() => carillon.verifyWebhook(SECRET, headers, body, { now: Date.now() + 600_000 }), refused);
});

// The worker's listener swallowed the signal, and a program with a server never ended.
test("SIGTERM still ends a program that has other work", async () => {
  const c = server.client();
  await c.schedule("x", { after: 0, queue: "q" });
  const program = `const { Client } = require(${JSON.stringify(require.resolve("../carillon.cjs"))});
    setInterval(() => {}, 1000);
    new Client().work("q", () => process.kill(process.pid, "SIGTERM"));`;
  const env = { CARILLON_URL: server.url, CARILLON_NAMESPACE: c.namespace };
  const child = spawn(process.execPath, ["-e", program], { env, timeout: 40_000, killSignal: "SIGKILL" });
  const ended = await once(child, "exit");
  assert.deepEqual([ended, (await c.get("x"))?.state], [[null, "SIGTERM"], "fired"]);
});

// The files were read once, so a worker ended when a node restarted with a new authority.
test("renewed certificates are read", async () => {
  const [binary, certs] = [String(process.env.CARILLON_BIN), `${folder}/certs`];
  const port = Number(process.env.CARILLON_TEST_PORT) + 90;
  const args = ["server", "--id=n1", `--dir=${folder}/n1`, "--bootstrap-expect=1", "--shards=1", "--tls-clients"];
  args.push(...["http", "client", "peer", "gossip"].map((name, i) => `--${name}=127.0.0.1:${port + i}`));
  const renewAndStart = () => {
    rmSync(certs, { recursive: true, force: true });
    execFileSync(binary, ["cert", certs, "--nodes=n1", "--clients=shop"], { stdio: "ignore" });
    return spawn(binary, [...args, `--tls=${certs}/n1`], { env: {}, stdio: "ignore" });
  };
  let node = renewAndStart();
  const c = new Client({ url: `127.0.0.1:${port}`, tls: `${certs}/shop`, warn: () => {} });
  const worker = c.worker("q", () => {});
  const deliver = async (/** @type {string} */ id) => {
    await c.schedule(id, { after: 0, queue: "q" });
    while (worker.running && (await c.get(id))?.state !== "fired") await sleep(20);
  };
  try {
    await deliver("before");
    node.kill();
    await once(node, "exit");
    node = renewAndStart();
    await deliver("after");
  } finally {
    await worker.stop().finally(() => node.kill("SIGKILL"));
  }
});
