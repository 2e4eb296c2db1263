// What surrounds a handler: its context, and the record of its failure.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { server } from "./support.mjs";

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
