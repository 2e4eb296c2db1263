// Requests to JSON and answers from JSON, by the tables of the contract.
//
// Every request passes here, also one of Client.call. So a namespace, a request ID or the unit of a number cannot depend on
// the way by which a call is made.
"use strict";

const { Buffer } = require("node:buffer");
const { randomUUID } = require("node:crypto");
const { isUint8Array } = require("node:util").types;
const { ENUM_PREFIXES, MESSAGES } = require("./contract.cjs");
const { invalid } = require("./errors.cjs");
const { isObject, noSuch, opaqueType } = require("./options.cjs");
const { instantText, spanText } = require("./time.cjs");

/** @typedef {import("./api.js").Json} Json */

const LONE_SURROGATE = /\p{Surrogate}/u;
/** @type {Record<string, unknown>} */
const ZERO_VALUES = { string: "", bool: false, int: 0, float: 0, bytes: Buffer.alloc(0) };

/**
 * Checks a request and converts it. The namespace and a fresh request ID go wherever the request has none.
 * @param {string} message @param {unknown} request @param {string} namespace @returns {Json}
 */
function encode(message, request, namespace, path = "") {
  if (!isObject(request)) throw invalid(path.slice(0, -1) || message, request, "expected an object");
  const kinds = MESSAGES[message];
  /** @type {Json} */
  const encoded = {};
  for (const [key, value] of Object.entries(request)) {
    const name = fieldName(message, key);
    if (!name) throw invalid(path + key, value, noSuch("option", key, Object.keys(kinds)));
    if (value !== undefined && value !== null) encoded[name] = encodeField(kinds[name], value, namespace, path, name);
  }
  if (namespace && "namespace" in kinds) encoded.namespace ||= namespace;
  if ("requestId" in kinds) encoded.requestId ||= randomUUID();
  return encoded;
}

/**
 * The field of a message that a key means: maxAttempts or max_attempts.
 * @param {string} message @param {string} key
 */
function fieldName(message, key) {
  const name = camelCase(key);
  return Object.hasOwn(MESSAGES[message], name) ? name : undefined;
}

/** @param {string} name */
function camelCase(name) {
  return name.includes("_") ? name.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase()) : name;
}

/** @param {string} kind @param {unknown} value @param {string} namespace @param {string} path @param {string} name */
function encodeField(kind, value, namespace, path, name) {
  if (!kind.endsWith("[]")) return encodeValue(kind.replace("?", ""), value, namespace, path, name);
  const items = Array.isArray(value) || value instanceof Set ? [...value] : [value];
  return items.map((item, i) => encodeValue(kind.slice(0, -2), item, namespace, path, `${name}[${i}]`));
}

/**
 * @param {string} kind @param {unknown} value @param {string} namespace @param {string} path @param {string} name
 * @returns {unknown}
 */
function encodeValue(kind, value, namespace, path, name) {
  const field = path + name;
  if (kind in MESSAGES) {
    // The server's errors leave "timer" and "repeat" out of the path of a field. Ours do the same.
    return encode(kind, value, namespace, name === "timer" || name === "repeat" ? path : `${field}.`);
  }
  switch (kind) {
    case "duration":
      return spanText(field, value);
    case "instant":
      return instantText(field, value);
    case "map":
      return encodeMap(field, value);
    case "bytes":
      return isUint8Array(value) ? Buffer.from(value).toString("base64") : encodeText(field, value);
    case "bool":
      if (typeof value !== "boolean") throw invalid(field, value, "expected true or false");
      return value;
    case "int":
    case "float":
      return encodeNumber(field, kind, value);
    default:
      return kind in ENUM_PREFIXES && typeof value === "number" ? value : encodeText(field, value);
  }
}

/** @param {string} field @param {unknown} value */
function encodeText(field, value) {
  if (typeof value !== "string") throw invalid(field, value, "expected a string");
  if (LONE_SURROGATE.test(value)) throw invalid(field, value, "expected a string without lone surrogates");
  return value;
}

/** @param {string} field @param {unknown} value */
function encodeMap(field, value) {
  const hasPairs = ["Map", "Headers", "URLSearchParams"].includes(opaqueType(value) ?? "");
  if (!hasPairs && !isObject(value)) throw invalid(field, value, "expected an object of strings");
  /** @type {[unknown, unknown][]} */
  const entries = hasPairs ? [.../** @type {Map<unknown, unknown>} */ (value)] : Object.entries(Object(value));
  return Object.fromEntries(entries
    .filter(([, text]) => text !== undefined)
    .map(([key, text]) => [encodeText(field, key), encodeText(`${field}[${JSON.stringify(key)}]`, text)]));
}

/** @param {string} field @param {string} kind @param {unknown} value */
function encodeNumber(field, kind, value) {
  if (typeof value === "bigint") return String(value);
  // Answers in JSON have 64-bit numbers, such as revisions, as strings.
  const number = typeof value === "string" && value.trim() ? Number(value) : value;
  if (!Number.isFinite(number)) throw invalid(field, value, "expected a number");
  if (kind === "int" && !Number.isInteger(number)) throw invalid(field, value, "expected a whole number");
  return value;
}

/**
 * Makes the typed object for an answer. Fields of a newer server are left out.
 * @param {string} message @param {Json} raw @returns {any}
 */
function decode(message, raw) {
  /** @type {Json} */
  const decoded = {};
  for (const [name, kind] of Object.entries(MESSAGES[message])) {
    const value = decodeField(kind, raw[name]);
    if (value !== undefined) decoded[name] = value;
  }
  return decoded;
}

/** @param {string} kind @param {any} raw @returns {unknown} */
function decodeField(kind, raw) {
  if (kind.endsWith("[]")) return (raw ?? []).map((/** @type {unknown} */ item) => decodeField(kind.slice(0, -2), item));
  if (kind.endsWith("?")) return raw === undefined ? undefined : decodeField(kind.slice(0, -1), raw);
  if (kind === "map") return raw ?? {};
  if (kind in ENUM_PREFIXES) return enumWord(kind, raw);
  if (raw === undefined) return ZERO_VALUES[kind];
  if (kind in MESSAGES) return decode(kind, raw);
  switch (kind) {
    case "instant":
      return new Date(raw);
    case "duration":
      return Math.round(parseFloat(raw) * 1e6) / 1e3;
    case "bytes":
      return Buffer.from(raw, "base64");
    case "int":
    case "float":
      return Number(raw);
    default:
      return raw;
  }
}

/**
 * A value of an enum as the SDK shows it: "pending" for STATE_PENDING.
 * @param {string} name @param {unknown} raw @returns {any}
 */
function enumWord(name, raw) {
  return String(raw ?? "").replace(ENUM_PREFIXES[name], "").toLowerCase();
}

module.exports = { encode, decode, fieldName, camelCase, enumWord };
