// The defaults, the retention and the quotas of the namespace.

import { call, session } from "../api.js";
import { live } from "../dom.js";
import { card, heading } from "../parts.js";
import { settingsForm } from "../settings.js";

/** @type {Record<string, Record<string, import("../settings.js").Setting>>} */
const SETTINGS = {
  "Defaults of new timers": {
    maxAttempts: { label: "Most attempts", unset: "no limit", kind: "number" },
    notify: { label: "Notify this queue or URL", unset: "nobody", kind: "target" },
    lease: { label: "Lease", unset: "30s", kind: "duration" },
    initialBackoff: { label: "First back-off", unset: "1s", kind: "duration" },
    maxBackoff: { label: "Longest back-off", unset: "5m", kind: "duration" },
  },
  "Finished timers": {
    retention: { label: "Keep for, such as 7d", unset: "not listed", kind: "duration" },
    retentionCount: { label: "Most timers to keep", unset: "1000000", kind: "number" },
    retentionBytes: { label: "Most bytes to keep", unset: "268435456", kind: "number" },
  },
  Quotas: {
    maxTimers: { label: "Most timers", unset: "no limit", kind: "number" },
    maxBytes: { label: "Most bytes", unset: "no limit", kind: "number" },
    scheduleRate: { label: "Schedules per second", unset: "no limit", kind: "number" },
    deliveryRate: { label: "Deliveries per second", unset: "no limit", kind: "number" },
  },
};

export default function namespace() {
  const name = session.namespace;
  const read = async () => {
    const { namespaces = [] } = await call("admin/listNamespaces");
    return namespaces.find((/** @type {{name: string}} */ n) => n.name === name) ?? {};
  };
  /** @param {import("../api.js").Json} settings */
  async function save(settings) {
    const { created } = await read();
    await call(created ? "admin/updateNamespace" : "admin/createNamespace", { name, settings });
  }
  const about = "A timer takes the defaults when it is scheduled. This view needs the role admin for all namespaces.";
  return [
    heading(`Namespace ${name}`, about),
    live(async () => card("", settingsForm(SETTINGS, (await read()).settings ?? {}, save)), 0),
  ];
}
