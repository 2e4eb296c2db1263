// Reads the notices that Carillon sends to a timer's notify target.
"use strict";

const { Buffer } = require("node:buffer");
const { invalid } = require("./errors.cjs");
const { messageOf } = require("./errortext.cjs");

/** @type {import("./api.js").parseNotice} */
function parseNotice(payload) {
  const raw = jsonOrNull(payload);
  if (!raw?.kind || !raw.id || Number.isNaN(Date.parse(raw.at))) {
    throw invalid("payload", payload, "expected the JSON of a notice, with kind, id and at");
  }
  const { kind, id, text = "", namespace = "", queue = "", attempts = 0, error = "", reason = "", replaces = "" } = raw;
  return {
    kind, text, namespace, id, queue, attempts, reason, replaces,
    error: messageOf(String(error)),
    at: new Date(raw.at),
    due: raw.due && new Date(raw.due),
    failuresInARow: raw.failures_in_a_row ?? 0,
    lastSuccess: raw.last_success && new Date(raw.last_success),
  };
}

/** @param {string | Uint8Array} payload @returns {import("./api.js").Json | null} */
function jsonOrNull(payload) {
  try {
    return JSON.parse(Buffer.from(payload).toString());
  } catch {
    return null;
  }
}

module.exports = { parseNotice };
