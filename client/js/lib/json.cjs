// Payloads and notes as JSON. JSON.stringify writes a Map or a promise as {} and NaN as null, and says nothing.
"use strict";

const { isDate, isMap, isNativeError, isSet } = require("node:util").types;
const { invalid } = require("./errors.cjs");
const { opaqueType } = require("./options.cjs");

/**
 * The JSON of a payload. It refuses a value whose content would be lost, and warns of one that may have no content.
 * @param {string} name @param {unknown} payload @param {(text: string) => void} warn @returns {string}
 */
function payloadJson(name, payload, warn) {
  /** @type {Map<unknown, string>} */
  const paths = new Map();
  /** @this {any} @param {string} key @param {unknown} value */
  function check(key, value) {
    const path = !paths.has(this) ? name : paths.get(this) + (Array.isArray(this) ? `[${key}]` : `.${key}`);
    const lost = lossOf(value, this, key);
    if (lost) throw `${path} is ${lost}, which JSON cannot hold${adviceFor(value)}`;
    if (typeof value === "function" || typeof value === "symbol") {
      if (paths.has(this)) warn(`${path} is a ${typeof value}, which JSON leaves out`);
    } else if (typeof value === "object" && value !== null) {
      paths.set(value, path);
      if (hasNoPublicFields(value)) warn(`${path} has no public fields and no toJSON method, so its JSON is {}`);
    }
    return value;
  }

  let why = "it has no JSON";
  try {
    const text = JSON.stringify(payload, check);
    if (text !== undefined) return text;
  } catch (error) {
    why = String(error);
  }
  throw invalid(name, payload, `expected a text, a Uint8Array or a JSON value (${why})`);
}

/**
 * The JSON of a note. A note cannot be refused, because its handler has succeeded.
 * @param {unknown} result
 */
function noteJson(result) {
  /** @this {any} @param {string} key @param {any} value */
  function show(key, value) {
    if (isMap(value)) return Object.fromEntries(value);
    if (isSet(value)) return [...value];
    const lost = lossOf(value, this, key);
    if (typeof value === "bigint" || isNativeError(value) || (lost && typeof value === "number")) return String(value);
    return lost ? `(${lost})` : value; // only its type: the content of a Request or of Headers may be secret
  }
  return JSON.stringify(result, show) ?? "";
}

/**
 * Names what JSON would lose of holder[key]; undefined if nothing. value is what its toJSON method has made of it.
 * @param {unknown} value @param {any} holder @param {string} key
 */
function lossOf(value, holder, key) {
  if (typeof value === "number") return Number.isFinite(value) ? undefined : String(value);
  if (value === null) return isDate(holder[key]) ? "an invalid Date" : undefined;
  const type = opaqueType(value);
  return type && `${/^[AEIO]/.test(type) ? "an" : "a"} ${type}`;
}

/** @param {unknown} value */
function adviceFor(value) {
  if (isMap(value)) return "; convert it with Object.fromEntries";
  if (isSet(value)) return "; convert it with Array.from";
  return opaqueType(value) === "Promise" ? "; await it" : "";
}

/**
 * Whether a value is an instance of a class that keeps its state, if it has any, in private fields.
 * @param {object} value
 */
function hasNoPublicFields(value) {
  const prototype = Object.getPrototypeOf(value);
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return !isPlain && !Array.isArray(value) && Object.keys(value).length === 0 && JSON.stringify(value) === "{}";
}

module.exports = { payloadJson, noteJson };
