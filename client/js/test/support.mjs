// What the tests share: one server from $CARILLON_BIN, and servers with scripted answers.

import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { buffer } from "node:stream/consumers";
import { after } from "node:test";
import { startDevServer } from "../carillon.mjs";

export const SECRET = `whsec_${"A".repeat(32)}`;
export const folder = mkdtempSync(`${tmpdir()}/carillon-`);
writeFileSync(`${folder}/secrets`, `shop ${SECRET}\n`);
export const server = await startDevServer({ args: [`--webhook-secrets=${folder}/secrets`] });
after(() => server.stop().then(() => rmSync(folder, { recursive: true })));

/**
 * A server that gives these answers, the last again and again.
 * @param {[number, unknown][]} answers
 */
export async function scripted(...answers) {
  /** @type {{headers: import("node:http").IncomingHttpHeaders, body: Buffer}[]} */
  const requests = [];
  const mock = createServer(async (request, response) => {
    requests.push({ headers: request.headers, body: await buffer(request) });
    const [status, body] = answers[Math.min(requests.length, answers.length) - 1];
    response.writeHead(status, { Connection: "close" }).end(typeof body === "string" ? body : JSON.stringify(body));
  });
  await once(mock.listen(0, "127.0.0.1").unref(), "listening");
  return { url: `http://127.0.0.1:${Object(mock.address()).port}`, requests };
}

/** @template T @param {AsyncIterable<T>} items */
export async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}
