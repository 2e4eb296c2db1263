// Takes node-postgres through the outbox. "make outbox" runs it, and checks the timers (jepsen-lite/outbox).

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import process from "node:process";
import { Outbox } from "../carillon.mjs";

const pg = createRequire(import.meta.url)("pg"); // import would not look in $NODE_PATH
const db = new pg.Client(process.env.DATABASE_URL);
await db.connect();
const outbox = new Outbox(db);
const timer = { after: "1h", queue: "q" };

await db.query("BEGIN");
await outbox.schedule("pg/kept", timer); // the next one replaces it
await outbox.schedule("pg/kept", { ...timer, payload: process.env.PAYLOAD, maxAttempts: 3 });
await outbox.touch("pg/touched", { ...timer, maxWait: "2h" });
await outbox.schedule("pg/cancelled", timer);
await assert.rejects(outbox.schedule("pg/own", { ...timer, requestId: "r" }), { argument: "requestId" });
await outbox.cancel("pg/cancelled");
await db.query("COMMIT; BEGIN");
await outbox.schedule("pg/lost", timer);
await db.query("ROLLBACK");
await db.end();
