// Calls that must compile, and calls that must not. make lint checks this file; nothing runs it.

import type { Client, NewTimer } from "../carillon.mjs";

export function accepted<T extends NewTimer>(c: Client, timer: NewTimer, own: T, json: Record<string, any>, text?: string) {
  c.schedule("x", { after: "1h", queue: "q" });
  c.schedule("x", { at: new Date(), webhook: "https://example.com" });
  c.schedule("x", { after: "1h", fields: { queue: "q" } });
  c.schedule("x", { after: text, at: text, queue: text });
  c.schedule("x", timer);
  c.schedule("x", { ...timer, after: "1h" });
  c.schedule("x", own);
  c.schedule("x", json);
}

export function refused(c: Client) {
  // @ts-expect-error
  c.schedule("x", { after: "1h" });
  // @ts-expect-error
  c.apply("x", { every: "1h" });
  // @ts-expect-error
  c.schedule("x", { after: "1h", at: new Date(), queue: "q" });
  // @ts-expect-error
  c.touch("x", { after: "1h", queue: "q", bakoff: "1s" });
}
