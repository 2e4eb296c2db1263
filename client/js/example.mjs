import { Client } from "carillon";

const c = new Client();
await c.schedule("order-42/expire", { after: "2s", queue: "orders", payload: "42" });
await c.work("orders", (d) => console.log(d.id, "is due:", d.text)); // a return acks
