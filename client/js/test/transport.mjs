// The way to a node: deadlines, and what stands between the client and the node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "../carillon.mjs";
import { server } from "./support.mjs";

/**
 * The address of a server that does not keep the tests from ending.
 * @param {import("node:http").RequestListener} respond
 */
async function serving(respond) {
  const mock = createServer(respond).on("connection", (socket) => socket.unref());
  await once(mock.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${Object(mock.address()).port}`;
}

// Each 64 calls got the whole time-out anew, after those before them had used theirs.
test("the wait for a connection counts for the time-out", async () => {
  const c = new Client({ url: await serving(() => {}), timeout: 200 });
  const errors = await Promise.all(Array.from({ length: 500 }, () => c.count().catch((error) => error)));
  assert.deepEqual(new Set(errors.map(({ name }) => name)), new Set(["UnavailableError"]));
  assert.ok(errors.some((error) => /timed out waiting for one of 64 connections/.test(error) && !error.maybeApplied));
});

// They stayed in the queue of the node that had been current when they were made.
test("calls that wait for a connection do not go to a node that has failed meanwhile", async () => {
  let asked = 0;
  const failing = await serving((request) => {
    asked++;
    request.socket.destroy();
  });
  const c = server.client({ url: [failing, server.url] });
  assert.deepEqual(await Promise.all(Array.from({ length: 200 }, () => c.count())), Array(200).fill(0));
  assert.ok(asked <= 64, `the failing node got ${asked} calls`);
});

test("the wait for a token counts for the time-out", async () => {
  const c = server.client({ token: () => new Promise(() => {}), timeout: 0 });
  await assert.rejects(c.count(), { name: "UnavailableError", message: /token function/ });
});

test("Retry-After holds for its sender", async () => {
  for (const delay of ["60", "Fri, 31 Dec 2100 23:59:59 GMT"]) {
    const proxy = await serving((_, response) => response.writeHead(503, { "Retry-After": delay }).end());
    await assert.rejects(new Client(proxy).count(), { name: "GatewayError", metadata: { retry_after_ms: "60000" } });
    assert.equal(await server.client({ url: [proxy, server.url] }).count(), 0);
  }
});

test("early hints are skipped, and a password is sent", async () => {
  let sent;
  const proxy = await serving(({ headers, socket }) => {
    sent = headers.authorization;
    socket.end('HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n\r\n{"count": "7"}');
  });
  assert.deepEqual([await new Client(`http://ada:p%40ss@${proxy}`).count(), sent], [7, "Basic YWRhOnBAc3M="]);
});

test("a proxy variable gets a warning", (t) => {
  const { env } = process;
  t.after(() => (process.env = env));
  process.env = { http_proxy: "http://127.0.0.1:3128", no_proxy: ".inside.invalid" };
  /** @type {unknown[]} */
  const warnings = [];
  new Client({ url: "a.invalid,b.inside.invalid,127.0.0.2", warn: (_, text) => warnings.push(text) }).close();
  assert.equal(warnings.length, 1);
  assert.match(String(warnings[0]), /^\$http_proxy is ignored, and a.invalid is reached directly/);
});
