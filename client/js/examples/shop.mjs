// An HTTP server whose orders expire unless they are paid within 30 minutes: PORT=8080 node shop.mjs
//
// PUT /42 places an order, POST /42 pays it, GET /42 shows it.

import { createServer } from "node:http";
import { Client } from "../carillon.mjs"; // once it is installed: "carillon"

const timers = new Client();
/** @type {Map<string, string>} */
const orders = new Map();

const worker = timers.worker("orders", (delivery) => {
  const { order } = delivery.json();
  if (orders.get(order) === "open") orders.set(order, "expired"); // so a second delivery does no harm
});

/** @param {string} method @param {string} order */
async function serve(method, order) {
  const id = `order-${order}/expire`;
  if (method === "PUT") {
    orders.set(order, "open");
    await timers.schedule(id, { after: "30m", queue: "orders", payload: { order }, ifExists: "keep" });
  } else if (method === "POST" && (await timers.cancel(id))) {
    orders.set(order, "paid");
  }
  return orders.get(order) ?? "unknown";
}

const server = createServer(({ method = "", url = "" }, response) => {
  serve(method, url.slice(1)).then((state) => response.end(state), (error) => response.writeHead(503).end(error.reason));
});
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => console.log(Object(server.address()).port));

process.once("SIGTERM", async () => {
  server.close();
  await worker.stop();
});
