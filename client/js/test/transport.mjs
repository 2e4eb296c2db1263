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
